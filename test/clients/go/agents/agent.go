package main

import (
	"context"
	"fmt"
	"log"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// agent has a client of its own, and leaves all reconnecting and resuming to it.
type agent struct {
	fleet    *fleet
	number   int
	renewals atomic.Int64
	lost     atomic.Bool

	mutex    sync.Mutex       // protects versions
	versions map[string]int64 // of the watched keys that exist
}

func groupPrefix(number int) string { return fmt.Sprintf("%sgroups/%d/", *prefix, number/groupSize) }
func agentKey(number int) string    { return groupPrefix(number) + strconv.Itoa(number%groupSize) }

func (a *agent) start() {
	client := connect()
	lease := retry(a.fleet, func(ctx context.Context) (*clientv3.LeaseGrantResponse, error) {
		return client.Grant(ctx, int64(ttl.Seconds()))
	})
	retry(a.fleet, func(ctx context.Context) (*clientv3.PutResponse, error) {
		return client.Put(ctx, agentKey(a.number), "up", clientv3.WithLease(lease.ID))
	})
	responses, err := client.KeepAlive(context.Background(), lease.ID)
	if err != nil {
		log.Fatal(err)
	}
	go func() {
		for range responses {
			a.renewals.Add(1)
		}
		// The server no longer has the lease, or the client has had no response for a TTL.
		a.fleet.lost.Add(1)
		a.lost.Store(true)
	}()
	a.versions = map[string]int64{}
	a.follow(client, *prefix+"config/")
	a.follow(client, groupPrefix(a.number))
}

// follow lists a prefix, and returns once its watch is created. Nothing compacts, so the watch must never end.
func (a *agent) follow(client *clientv3.Client, keys string) {
	list := retry(a.fleet, func(ctx context.Context) (*clientv3.GetResponse, error) {
		return client.Get(ctx, keys, clientv3.WithPrefix())
	})
	a.mutex.Lock()
	for _, kv := range list.Kvs {
		a.versions[string(kv.Key)] = kv.Version
	}
	a.mutex.Unlock()
	seen := list.Header.Revision
	watch := client.Watch(context.Background(), keys, clientv3.WithPrefix(), clientv3.WithRev(seen+1),
		clientv3.WithCreatedNotify())
	last := <-watch
	go func() {
		for last = range watch {
			for _, event := range last.Events {
				if event.Kv.ModRevision <= seen {
					a.fleet.repeats.Add(1)
					continue
				}
				seen = event.Kv.ModRevision
				a.apply(string(event.Kv.Key), event.Kv.Version, event.Kv.Value)
			}
		}
		log.Fatalf("agent %d: the watch of %s ended: %v", a.number, keys, last.Err())
	}()
}

// apply takes an event. A put raises its key's version by one, and a deletion has version 0.
func (a *agent) apply(key string, version int64, value []byte) {
	a.mutex.Lock()
	before := a.versions[key]
	a.versions[key] = version
	a.mutex.Unlock()
	if version != before+1 && (version != 0 || before == 0) {
		a.fleet.gaps.Add(1)
	}
	if sent, err := strconv.ParseInt(string(value), 10, 64); err == nil {
		a.fleet.mutex.Lock()
		a.fleet.lateUs[(time.Now().UnixMicro()-sent)/1000*1000+1000]++
		a.fleet.mutex.Unlock()
	}
}

func (a *agent) hasSeen(config *clientv3.GetResponse) bool {
	a.mutex.Lock()
	defer a.mutex.Unlock()
	first := a.number / groupSize * groupSize
	for member := max(first, *firstAgent); member < min(first+groupSize, *firstAgent+*agentCount); member++ {
		if _, seen := a.versions[agentKey(member)]; !seen {
			return false
		}
	}
	return len(config.Kvs) == 0 || a.versions[configKey()] >= config.Kvs[0].Version
}
