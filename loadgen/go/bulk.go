package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	pageKeys = 500 // as kube-apiserver asks for
	fillKeys = 100 // etcd allows 128 operations in a transaction
	// A prime above any number of keys. Multiples of it visit every key once, in a scattered order.
	scatter = 2654435761
)

// bulkRequests are the scenarios in which one request covers many keys.
var bulkRequests = map[string]func(*workload, context.Context, *clientv3.Client) error{
	"fill": (*workload).fill, "pages": (*workload).pages, "stream": (*workload).stream,
	"count": (*workload).count, "keys": (*workload).keysOnly, "resume": (*workload).resume,
}

// fill writes the next keys in one transaction.
func (w *workload) fill(ctx context.Context, client *clientv3.Client) error {
	first := int(w.filled.Add(fillKeys) - fillKeys)
	puts := make([]clientv3.Op, min(fillKeys, w.keys))
	for i := range puts {
		key := w.data.key((first + i) % w.keys * scatter % w.keys)
		puts[i] = clientv3.OpPut(key, w.data.value(key))
	}
	_, err := client.Txn(ctx).Then(puts...).Commit()
	return err
}

// received checks the next keys of a list, of which `seen` came before. After the first ones it
// makes the write that --other-write asks for.
func (w *workload) received(ctx context.Context, client *clientv3.Client, seen int, kvs []*mvccpb.KeyValue) error {
	for i, kv := range kvs {
		if !w.data.holds(kv, w.data.key(seen+i)) {
			return wrong("a key or value is not the one written")
		}
	}
	if seen > 0 || !w.otherWrite {
		return nil
	}
	_, err := client.Put(ctx, "other-"+w.prefix, "")
	return err
}

func (w *workload) expectAll(keys int) error {
	if keys != w.keys {
		return wrong(fmt.Sprintf("%d keys instead of %d", keys, w.keys))
	}
	return nil
}

// pages lists all keys at the revision of the first page.
func (w *workload) pages(ctx context.Context, client *clientv3.Client) error {
	revision, end := w.atRevision, clientv3.GetPrefixRangeEnd(w.prefix)
	for from, seen := w.prefix, 0; ; {
		page, err := client.Get(ctx, from, clientv3.WithRange(end), clientv3.WithLimit(pageKeys), clientv3.WithRev(revision))
		if err != nil {
			return err
		}
		if err := w.received(ctx, client, seen, page.Kvs); err != nil {
			return err
		}
		if seen += len(page.Kvs); !page.More {
			return w.expectAll(seen)
		}
		if revision == 0 {
			revision = page.Header.Revision
		}
		from = string(page.Kvs[len(page.Kvs)-1].Key) + "\x00"
	}
}

func (w *workload) stream(ctx context.Context, client *clientv3.Client) error {
	chunks, err := client.GetStream(ctx, w.prefix, clientv3.WithPrefix(), clientv3.WithRev(w.atRevision))
	if err != nil {
		return err
	}
	seen := 0
	for chunk := range chunks {
		if err := chunk.Err(); err != nil {
			return err
		}
		if err := w.received(ctx, client, seen, chunk.Kvs); err != nil {
			return err
		}
		seen += len(chunk.Kvs)
	}
	return w.expectAll(seen)
}

func (w *workload) count(ctx context.Context, client *clientv3.Client) error {
	reply, err := client.Get(ctx, w.prefix, clientv3.WithPrefix(), clientv3.WithCountOnly(), clientv3.WithRev(w.atRevision))
	if err != nil {
		return err
	}
	return w.expectAll(int(reply.Count))
}

func (w *workload) keysOnly(ctx context.Context, client *clientv3.Client) error {
	reply, err := client.Get(ctx, w.prefix, clientv3.WithPrefix(), clientv3.WithKeysOnly(), clientv3.WithRev(w.atRevision))
	if err != nil {
		return err
	}
	return w.expectAll(len(reply.Kvs))
}

// resume watches the next key from --revision, and returns after its first event. The watch stays open.
func (w *workload) resume(ctx context.Context, client *clientv3.Client) error {
	key := w.data.key(int(w.resumed.Add(1)-1) % w.keys)
	select {
	case reply := <-client.Watch(context.Background(), key, clientv3.WithRev(w.atRevision)):
		if err := reply.Err(); err != nil {
			return err
		}
		if len(reply.Events) == 0 || !w.data.holds(reply.Events[0].Kv, key) {
			return wrong("a watch did not deliver the expected event")
		}
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// writeMeanwhile puts random keys at --write-rate until `over` is set. Only failures are counted.
func (w *workload) writeMeanwhile(client *clientv3.Client, m *meter, over *atomic.Bool) {
	for due := time.Now(); w.writeRate > 0 && !over.Load(); due = due.Add(time.Second / time.Duration(w.writeRate)) {
		time.Sleep(time.Until(due))
		go func() {
			if err := w.put(client, rand.IntN(w.keys)); err != nil {
				m.add("put", 0, err)
			}
		}()
	}
}
