package main

import (
	"context"
	"fmt"
	"math/rand/v2"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	pageKeys = 500 // as kube-apiserver asks for
	txnKeys  = 100 // etcd allows 128 operations in a transaction
	// A prime above any number of keys. Multiples of it visit every key once, in a scattered order.
	scatter = 2654435761
)

// fill writes the next keys in one transaction.
func (w *workload) fill(ctx context.Context, client *clientv3.Client) error {
	return w.fillWith(ctx, client)
}

func (w *workload) fillWith(ctx context.Context, client *clientv3.Client, how ...clientv3.OpOption) error {
	first := int(w.filled.Add(txnKeys) - txnKeys)
	puts := make([]clientv3.Op, min(txnKeys, w.keys))
	for i := range puts {
		key := w.data.key((first + i) % w.keys * scatter % w.keys)
		puts[i] = clientv3.OpPut(key, w.data.value(key), how...)
	}
	reply, err := client.Txn(ctx).Then(puts...).Commit()
	if err == nil && len(reply.Responses) != len(puts) {
		return wrong("a transaction was incomplete")
	}
	return err
}

// update writes random keys in one transaction, which may not repeat a key.
func (w *workload) update(ctx context.Context, client *clientv3.Client) error {
	var puts []clientv3.Op
	for taken := map[string]bool{}; len(puts) < min(txnKeys, w.keys); {
		if key := w.data.key(rand.IntN(w.keys)); !taken[key] {
			taken[key] = true
			puts = append(puts, clientv3.OpPut(key, w.data.value(key)))
		}
	}
	_, err := client.Txn(ctx).Then(puts...).Commit()
	return err
}

// batch reads random keys in one transaction, which is linearizable.
func (w *workload) batch(ctx context.Context, client *clientv3.Client) error {
	keys, gets := make([]string, txnKeys), make([]clientv3.Op, txnKeys)
	for i := range gets {
		keys[i] = w.data.key(w.draw(i))
		gets[i] = clientv3.OpGet(keys[i])
	}
	before := w.revision.Load()
	reply, err := client.Txn(ctx).Then(gets...).Commit()
	if err != nil {
		return err
	}
	if reply.Header.GetRevision() < before || len(reply.Responses) != txnKeys {
		return wrong("a transaction was stale or incomplete")
	}
	w.observe(reply.Header.GetRevision())
	for i, response := range reply.Responses {
		if kvs := response.GetResponseRange().GetKvs(); len(kvs) != 1 || !w.data.holds(kvs[0], keys[i]) {
			return wrong("a key or value is not the one written")
		}
	}
	return nil
}

// draw returns the number of a random key. A canned reply fits only one request, so then it returns
// `fixed`.
func (w *workload) draw(fixed int) int {
	if w.canned || w.saveReply != "" {
		return fixed % w.keys
	}
	return rand.IntN(w.keys)
}

// pages lists all keys at the revision of the first page.
func (w *workload) pages(ctx context.Context, client *clientv3.Client) error {
	revision, end := int64(0), clientv3.GetPrefixRangeEnd(w.prefix)
	for from, seen := w.prefix, 0; ; {
		page, err := client.Get(ctx, from, clientv3.WithRange(end), clientv3.WithLimit(pageKeys), clientv3.WithRev(revision))
		if err != nil {
			return err
		}
		for _, kv := range page.Kvs {
			if !w.data.holds(kv, w.data.key(seen)) {
				return wrong("a key or value is not the one written")
			}
			seen++
		}
		if !page.More {
			if seen != w.keys {
				return wrong(fmt.Sprintf("%d keys instead of %d", seen, w.keys))
			}
			return nil
		}
		if revision == 0 {
			revision = page.Header.Revision
		}
		from = string(page.Kvs[len(page.Kvs)-1].Key) + "\x00"
	}
}
