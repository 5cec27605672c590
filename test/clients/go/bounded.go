package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"google.golang.org/grpc/metadata"
)

// The recipes stay correct with a bounded context, also if reads go to a node that lags.
func boundedRecipes(ctx context.Context, client *clientv3.Client) {
	ctx = metadata.AppendToOutgoingContext(ctx, "coppice-consistency", "bounded", "coppice-max-staleness", "1m")
	first, err := concurrency.NewSession(client)
	must(err)
	defer first.Close()
	second, err := concurrency.NewSession(client)
	must(err)
	defer second.Close()
	waits := func(acquire func(context.Context) error) bool {
		brief, cancel := context.WithTimeout(ctx, 500*time.Millisecond)
		defer cancel()
		return acquire(brief) != nil
	}

	must(concurrency.NewElection(first, "go/bounded-election").Campaign(ctx, "first"))
	rival := concurrency.NewElection(second, "go/bounded-election")
	check(waits(func(ctx context.Context) error { return rival.Campaign(ctx, "second") }), "two leaders")

	holder, waiter := concurrency.NewMutex(first, "go/bounded"), concurrency.NewMutex(second, "go/bounded")
	must(holder.Lock(ctx))
	owns, err := client.Txn(ctx).If(holder.IsOwner()).Commit()
	must(err)
	check(owns.Succeeded, "the holder is not the owner")
	check(waits(waiter.Lock), "two holders")

	locked := make(chan error)
	queued := client.Watch(ctx, "go/bounded/", clientv3.WithPrefix(), clientv3.WithFilterDelete(),
		clientv3.WithRev(revisionNow(client)+1))
	go func() { locked <- waiter.Lock(ctx) }()
	<-queued
	must(second.Close())
	must(holder.Unlock(ctx))
	err = <-locked
	check(errors.Is(err, concurrency.ErrSessionExpired), fmt.Sprint("a waiter without a session got: ", err))
}

func revisionNow(client *clientv3.Client) int64 {
	response, err := client.Get(client.Ctx(), "go/bounded")
	must(err)
	return response.Header.Revision
}
