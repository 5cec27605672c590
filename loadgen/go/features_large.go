package main

import (
	"context"
	"errors"
	"math"
	"slices"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
)

const firstPage, separateWatches = 10, 200

// largeFeatures use gRPC, and expect the keys that the scenario fill wrote.
var largeFeatures = map[string]feature{
	"list": listing(func(t *trial, kvs keyValues) bool { return t.inOrder(kvs, t.keys, true) }),
	"list-limit": listing(func(t *trial, kvs keyValues) bool { return t.inOrder(kvs, firstPage, true) },
		clientv3.WithLimit(firstPage)),
	"list-count": listing(none, clientv3.WithCountOnly()),
	"list-keys": listing(func(t *trial, kvs keyValues) bool { return t.inOrder(kvs, t.keys, false) },
		clientv3.WithKeysOnly()),
	"list-last": listing(func(t *trial, kvs keyValues) bool {
		return len(kvs) == 1 && t.data.holds(kvs[0], t.data.key(t.keys-1))
	}, clientv3.WithLastKey()...),
	"list-newest": func(t *trial) func() {
		newest := t.history().newest
		return listing(func(t *trial, kvs keyValues) bool {
			return len(kvs) == 1 && kvs[0].ModRevision == newest && t.intact(kvs[0])
		}, clientv3.WithLastRev()...)(t)
	},
	// A value starts with its key, so descending values are descending keys.
	"list-by-value": listing(func(t *trial, kvs keyValues) bool {
		slices.Reverse(kvs)
		return t.inOrder(kvs, t.keys, true)
	}, clientv3.WithSort(clientv3.SortByValue, clientv3.SortDescend)),
	// fill writes in a scattered order, so this one has to sort.
	"list-by-revision": listing(func(t *trial, kvs keyValues) bool {
		sorted := slices.IsSortedFunc(kvs, func(a, b *mvccpb.KeyValue) int { return int(a.ModRevision - b.ModRevision) })
		slices.SortFunc(kvs, func(a, b *mvccpb.KeyValue) int { return slices.Compare(a.Key, b.Key) })
		return sorted && t.inOrder(kvs, t.keys, true)
	}, clientv3.WithSort(clientv3.SortByModRevision, clientv3.SortAscend)),
	"list-filtered": listing(none, clientv3.WithMinModRev(math.MaxInt32)),
	"list-old": func(t *trial) func() {
		old := t.history().complete
		return listing(func(t *trial, kvs keyValues) bool {
			return t.inOrder(kvs, t.keys, true) &&
				!slices.ContainsFunc(kvs, func(kv *mvccpb.KeyValue) bool { return kv.ModRevision > old })
		}, clientv3.WithRev(old))(t)
	},
	"get-old": func(t *trial) func() {
		old := t.history().complete
		return func() {
			key := t.data.key(t.draw(0))
			kvs := got(t.Get(t.ctx, key, clientv3.WithRev(old))).Kvs
			expect(len(kvs) == 1 && t.data.holds(kvs[0], key) && kvs[0].ModRevision <= old, "the old value")
		}
	},
	"compare-range": direct(func(t *trial) {
		exist := clientv3.Compare(clientv3.Version(t.prefix), ">", 0).WithPrefix()
		expect(got(t.Txn(t.ctx).If(exist).Commit()).Succeeded, "that the comparison holds")
	}),
	"catch-up":      catchUp(false),
	"catch-up-prev": catchUp(true),
	"catch-up-key":  catchUpKeys(1),
	"catch-up-keys": catchUpKeys(separateWatches),
	"hash": func(t *trial) func() {
		var first *clientv3.HashKVResponse
		t.finally = func() {
			expect(got(t.HashKV(t.ctx, t.targets[0], first.Header.Revision)).Hash == first.Hash, "the same hash again")
		}
		return func() { first = got(t.HashKV(t.ctx, t.targets[0], 0)) }
	},
	"leases": direct(func(t *trial) { expect(len(got(t.Leases(t.ctx)).Leases) == t.keys, "all leases") }),

	// These change the store, so they need --operations=1.
	"delete":      deleting(false),
	"delete-prev": deleting(true),
	"fill-leased": direct(func(t *trial) {
		for lease := clientv3.WithLease(t.grant()); int(t.filled.Load()) < t.keys; {
			exitOn(t.fillWith(t.ctx, t.Client, lease), 1)
		}
	}),
	"revoke": func(t *trial) func() {
		expect(t.count() == t.keys, "the keys of fill-leased")
		lease := clientv3.LeaseID(got(t.Get(t.ctx, t.data.key(0))).Kvs[0].Lease)
		t.finally = func() { expect(t.count() == 0, "that the lease's keys are gone") }
		return func() { got(t.Revoke(t.ctx, lease)) }
	},
	"compact": func(t *trial) func() {
		revision := got(t.Put(t.ctx, "compacted", "")).Header.Revision
		t.finally = func() {
			_, err := t.Get(t.ctx, t.prefix, clientv3.WithRev(revision-1))
			expect(errors.Is(err, rpctypes.ErrCompacted) && t.count() == t.keys, "all keys, without their history")
		}
		return func() { got(t.Compact(t.ctx, revision, clientv3.WithCompactPhysical())) }
	},
	"defragment": func(t *trial) func() {
		t.finally = func() { exitOn(t.read(t.ctx, t.Client, 0, t.keys), 1) }
		return func() { got(t.Defragment(t.ctx, t.targets[0])) }
	},
}

type keyValues = []*mvccpb.KeyValue

func none(_ *trial, kvs keyValues) bool { return len(kvs) == 0 }

func (t *trial) intact(kv *mvccpb.KeyValue) bool { return t.data.holds(kv, string(kv.GetKey())) }

func (t *trial) count() int {
	return int(got(t.Get(t.ctx, t.prefix, clientv3.WithPrefix(), clientv3.WithCountOnly())).Count)
}

func listing(right func(*trial, keyValues) bool, how ...clientv3.OpOption) feature {
	return direct(func(t *trial) {
		reply := got(t.Get(t.ctx, t.prefix, append(how, clientv3.WithPrefix())...))
		t.verify("the keys that were asked for", func() bool { return int(reply.Count) == t.keys && right(t, reply.Kvs) })
	})
}

func deleting(previous bool) feature {
	return direct(func(t *trial) {
		how, returned := []clientv3.OpOption{clientv3.WithPrefix()}, 0
		if previous {
			how, returned = append(how, clientv3.WithPrevKV()), t.keys
		}
		reply := got(t.Delete(t.ctx, t.prefix, how...))
		t.verify("that all keys were deleted", func() bool {
			return int(reply.Deleted) == t.keys && t.inOrder(reply.PrevKvs, returned, true)
		})
	})
}

// A history describes the writes under the prefix, where no key has been deleted.
type history struct {
	oldest, newest int64
	complete       int64 // the first revision that has every key
	writes         int
	kvs            keyValues // without values
}

func (t *trial) history() history {
	h := history{oldest: math.MaxInt64, kvs: got(t.Get(t.ctx, t.prefix, clientv3.WithPrefix(), clientv3.WithKeysOnly())).Kvs}
	expect(len(h.kvs) > 0, "keys under the prefix")
	for _, kv := range h.kvs {
		h.oldest, h.newest = min(h.oldest, kv.CreateRevision), max(h.newest, kv.ModRevision)
		h.complete, h.writes = max(h.complete, kv.CreateRevision), h.writes+int(kv.Version)
	}
	return h
}

// receive takes that many events, which must be each key's versions from the first on.
func (t *trial) receive(watch clientv3.WatchChan, count int, previous bool) {
	var events []*clientv3.Event
	for len(events) < count {
		reply, open := <-watch
		exitOn(reply.Err(), 1)
		expect(open, "more events")
		events = append(events, reply.Events...)
	}
	t.verify("every version once, in order", func() bool {
		versions, revision := map[string]int64{}, int64(0)
		for _, event := range events {
			kv, key := event.Kv, string(event.Kv.Key)
			if kv.ModRevision < revision || kv.Version != versions[key]+1 || !t.intact(kv) ||
				previous && kv.Version > 1 && (event.PrevKv.GetVersion() != versions[key] || !t.data.holds(event.PrevKv, key)) {
				return false
			}
			versions[key], revision = kv.Version, kv.ModRevision
		}
		return len(events) == count
	})
}

// catchUp watches the prefix from its first write.
func catchUp(previous bool) feature {
	return func(t *trial) func() {
		h := t.history()
		how := []clientv3.OpOption{clientv3.WithPrefix(), clientv3.WithRev(h.oldest)}
		if previous {
			how = append(how, clientv3.WithPrevKV())
		}
		return func() {
			ctx, cancel := context.WithCancel(t.ctx)
			defer cancel()
			t.receive(t.Watch(ctx, t.prefix, how...), h.writes, previous)
		}
	}
}

// catchUpKeys watches that many single keys from the prefix's first write, and other keys each time.
func catchUpKeys(count int) feature {
	return func(t *trial) func() {
		h := t.history()
		chosen := func(i int) *mvccpb.KeyValue { return h.kvs[(t.turn*count+i)*scatter%len(h.kvs)] }
		return func() {
			ctx, cancel := context.WithCancel(t.ctx)
			defer cancel()
			watches := make([]clientv3.WatchChan, count)
			exitOn(inParallel(count, func(i int) error {
				watches[i] = t.Watch(ctx, string(chosen(i).Key), clientv3.WithRev(h.oldest))
				return nil
			}), 1)
			for i, watch := range watches {
				t.receive(watch, int(chosen(i).Version), false)
			}
		}
	}
}
