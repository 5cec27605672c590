package main

import (
	"context"
	"math/rand/v2"
	"strconv"
	"sync"
	"time"

	"coppice.example/coppice"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

const busyKey = "~busy" // outside --prefix

// cacheCounts adds up the statistics of all caches, from their start to the end of the run.
type cacheCounts struct {
	Hits   uint64 `json:"hits"`
	Misses uint64 `json:"misses"`
	Lists  uint64 `json:"lists"`
	Errors int    `json:"errors"` // how many caches report one at the end
}

func (o *options) newClient(config clientv3.Config) (*clientv3.Client, error) {
	if !o.packaged {
		return clientv3.New(config)
	}
	config.Logger = zap.NewNop() // the default one has 450 KiB of counters for each client
	var with []coppice.Option
	if o.batching {
		with = append(with, coppice.WithBatching())
	}
	if o.cache != 0 {
		with = append(with, coppice.WithCache(o.prefix, o.cache))
	}
	return coppice.New(config, with...)
}

// prepareGets names the keys, starts the traffic of --busy, and waits until the caches are loaded.
func (w *workload) prepareGets(clients []*clientv3.Client) error {
	for number := range w.keys {
		w.names = append(w.names, w.data.key(number))
	}
	if w.busy > 0 {
		if err := w.send(clients[0], (*workload).startOtherTraffic); err != nil {
			return err
		}
	}
	if w.cache == 0 {
		return nil
	}
	return inParallel(len(clients), func(i int) error {
		return w.send(clients[i], func(_ *workload, ctx context.Context, client *clientv3.Client) error {
			return coppice.CacheOf(client, w.prefix).Wait(ctx)
		})
	})
}

// startOtherTraffic renews a lease, and writes and reads busyKey, until the process exits. Only its
// failures reach the meter.
func (w *workload) startOtherTraffic(ctx context.Context, client *clientv3.Client) error {
	lease, err := client.Grant(ctx, leaseSeconds)
	if err != nil {
		return err
	}
	w.leases = []clientv3.LeaseID{lease.ID}
	go func() {
		for range time.Tick(w.busy) {
			if err := w.send(client, (*workload).useOtherKey); err != nil {
				w.meter.add("busy", 0, err)
			}
		}
	}()
	return nil
}

func (w *workload) useOtherKey(ctx context.Context, client *clientv3.Client) error {
	value := strconv.Itoa(rand.Int())
	if _, err := client.Put(ctx, busyKey, value); err != nil {
		return err
	}
	reply, err := client.Get(ctx, busyKey)
	if err != nil {
		return err
	}
	if len(reply.Kvs) != 1 || string(reply.Kvs[0].Value) != value {
		return wrong("a read missed the put before it")
	}
	return w.keepAlive(ctx, client)
}

// get reads a random key. As an application would, it chooses the consistency anew for each read.
func (w *workload) get(ctx context.Context, client *clientv3.Client) error {
	var how []clientv3.OpOption
	switch w.consistency {
	case "bounded":
		ctx = coppice.Bounded(ctx, w.bound)
	case "serializable":
		how = append(how, clientv3.WithSerializable())
	}
	key, before := w.names[rand.IntN(w.keys)], w.revision.Load()
	reply, err := client.Get(ctx, key, how...)
	if err != nil {
		return err
	}
	if w.consistency == "linearizable" && reply.Header.GetRevision() < before {
		return wrong("a linearizable read was stale")
	}
	w.observe(reply.Header.GetRevision())
	if len(reply.Kvs) != 1 || reply.Count != 1 || !w.data.holds(reply.Kvs[0], key) {
		return wrong("a key or value is not the one written")
	}
	return nil
}

// untimedLoop is closedLoop for get. Timing each request, and giving it a deadline of its own, would
// cost as much as a cached read. So a goroutine has one deadline, and only counts its successes.
func untimedLoop(w *workload, clients []*clientv3.Client, m *meter, more func() bool) {
	var all sync.WaitGroup
	for index := range w.clients {
		all.Add(1)
		go func() {
			defer all.Done()
			ctx, cancel := context.WithTimeout(context.Background(), w.warmup+w.duration+w.timeout)
			defer cancel()
			for client := clients[index%len(clients)]; more(); {
				if err := w.get(ctx, client); err != nil {
					m.add(w.scenario, 0, err)
					return
				}
				m.untimed.Add(1)
			}
		}()
	}
	all.Wait()
}

// cacheCounts returns nil without --cache.
func (w *workload) cacheCounts(clients []*clientv3.Client) *cacheCounts {
	if w.cache == 0 {
		return nil
	}
	sum := &cacheCounts{}
	for _, client := range clients {
		stats := coppice.CacheOf(client, w.prefix).Stats()
		if stats.Err != nil {
			sum.Errors++
		}
		sum.Hits, sum.Misses, sum.Lists = sum.Hits+stats.Hits, sum.Misses+stats.Misses, sum.Lists+stats.Lists
	}
	return sum
}
