package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/metadata"
)

const leaseSeconds = 3600 // no lease expires while something is measured

// errWrong marks a reply that cannot be right, as opposed to a request that failed.
var errWrong = errors.New("wrong reply")

func wrong(what string) error { return fmt.Errorf("%w: %s", errWrong, what) }

// A workload sends a scenario's requests and checks the replies. It is safe for concurrent use.
type workload struct {
	*options
	data  *dataSet
	meter *meter
	// The highest revision in any reply. A request that starts later must not see a lower one.
	revision atomic.Int64
	filled   atomic.Int64       // how many keys fill has begun with
	leases   []clientv3.LeaseID // constant during the load
	watches  watches
	delays   delays
	names    []string       // of all keys, for get; constant during the load
	inFlight sync.WaitGroup // the requests of an open loop
}

func (w *workload) observe(revision int64) {
	for {
		seen := w.revision.Load()
		if revision <= seen || w.revision.CompareAndSwap(seen, revision) {
			return
		}
	}
}

// requests has, for each scenario, the function that sends one request and checks its reply.
var requests = map[string]func(*workload, context.Context, *clientv3.Client) error{
	"put": func(w *workload, ctx context.Context, client *clientv3.Client) error {
		return w.put(ctx, client, rand.IntN(w.keys))
	},
	"range": func(w *workload, ctx context.Context, client *clientv3.Client) error {
		return w.read(ctx, client, w.draw(0), 1)
	},
	"list": func(w *workload, ctx context.Context, client *clientv3.Client) error {
		return w.read(ctx, client, 0, w.keys)
	},
	"batch": (*workload).batch, "fill": (*workload).fill, "pages": (*workload).pages,
	"watch-open": (*workload).openWatch, "fan-out": (*workload).checkWatches, "keepalive": (*workload).keepAlive,
	"watch-delay": (*workload).awaitEvent, "update": (*workload).update, "get": (*workload).get,
}

// send calls a request's function with the deadline of --timeout.
func (w *workload) send(client *clientv3.Client, request func(*workload, context.Context, *clientv3.Client) error) error {
	ctx, cancel := context.WithTimeout(context.Background(), w.timeout)
	defer cancel()
	return request(w, ctx, client)
}

func (w *workload) put(ctx context.Context, client *clientv3.Client, number int) error {
	key, before := w.data.key(number), w.revision.Load()
	reply, err := client.Put(ctx, key, w.data.value(key))
	if err != nil {
		return err
	}
	if reply.Header.GetRevision() <= before {
		return wrong("a put did not create a new revision")
	}
	w.observe(reply.Header.Revision)
	return nil
}

// withConsistency adds the metadata of a bounded or leased read. etcd ignores it.
func (w *workload) withConsistency(ctx context.Context) context.Context {
	switch w.consistency {
	case "bounded":
		return metadata.AppendToOutgoingContext(ctx, "coppice-consistency", "bounded", "coppice-max-staleness", "500ms")
	case "leased":
		return metadata.AppendToOutgoingContext(ctx, "coppice-consistency", "leased")
	}
	return ctx
}

func (w *workload) read(ctx context.Context, client *clientv3.Client, first, count int) error {
	var how []clientv3.OpOption
	if count > 1 {
		how = append(how, clientv3.WithRange(w.data.key(first+count)))
	}
	if w.consistency == "serializable" {
		how = append(how, clientv3.WithSerializable())
	}
	before := w.revision.Load()
	reply, err := client.Get(w.withConsistency(ctx), w.data.key(first), how...)
	if err != nil {
		return err
	}
	if w.consistency == "linearizable" && reply.Header.GetRevision() < before {
		return wrong("a linearizable read was stale")
	}
	w.observe(reply.Header.GetRevision())
	if len(reply.Kvs) != count || reply.Count != int64(count) || reply.More {
		return wrong("keys are missing or extra; did fill write them?")
	}
	for i, kv := range reply.Kvs {
		if !w.data.holds(kv, w.data.key(first+i)) {
			return wrong("a key or value is not the one written")
		}
	}
	return nil
}

func (w *workload) keepAlive(ctx context.Context, client *clientv3.Client) error {
	id := w.leases[rand.IntN(len(w.leases))]
	reply, err := client.KeepAliveOnce(ctx, id)
	if err == nil && (reply.ID != id || reply.TTL != leaseSeconds) {
		return wrong("a keep-alive did not renew its lease")
	}
	return err
}
