package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/metadata"
)

// errWrong marks a reply that cannot be right, as opposed to a request that failed.
var errWrong = errors.New("wrong reply")

func wrong(what string) error { return fmt.Errorf("%w: %s", errWrong, what) }

// A workload sends a scenario's requests and checks the replies. It is safe for concurrent use.
type workload struct {
	*options
	data *dataSet
	// The highest revision in any reply. A request that starts later must not see a lower one.
	revision atomic.Int64
	// How many keys fill and resume have begun with.
	filled, resumed atomic.Int64

	mutex   sync.Mutex
	watches []clientv3.WatchChan // guarded by mutex
}

func (w *workload) observe(revision int64) {
	for {
		seen := w.revision.Load()
		if revision <= seen || w.revision.CompareAndSwap(seen, revision) {
			return
		}
	}
}

// next sends one request and returns the name of the series that counts it.
func (w *workload) next(client *clientv3.Client) (string, error) {
	if request := bulkRequests[w.scenario]; request != nil {
		ctx, cancel := context.WithTimeout(context.Background(), w.timeout)
		defer cancel()
		return w.scenario, request(w, ctx, client)
	}
	switch {
	case w.scenario == "watch-open":
		return "watch open", w.openWatch(client)
	case w.scenario == "list":
		return "list", w.read(client, 0, w.keys)
	case w.scenario == "put", w.scenario == "mixed" && rand.Float64() >= w.readRatio:
		return "put", w.put(client, rand.IntN(w.keys))
	}
	return w.consistency, w.read(client, rand.IntN(w.keys), 1)
}

func (w *workload) put(client *clientv3.Client, number int) error {
	ctx, cancel := context.WithTimeout(context.Background(), w.timeout)
	defer cancel()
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

// withConsistency adds the metadata of a bounded read or watch. etcd ignores it.
func (w *workload) withConsistency(ctx context.Context) context.Context {
	if w.consistency != "bounded" {
		return ctx
	}
	return metadata.AppendToOutgoingContext(ctx, "coppice-consistency", "bounded",
		"coppice-max-staleness", fmt.Sprintf("%dms", w.maxStaleness.Milliseconds()))
}

func (w *workload) read(client *clientv3.Client, first, count int) error {
	ctx, cancel := context.WithTimeout(context.Background(), w.timeout)
	defer cancel()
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
		return wrong("keys are missing or extra; was --preload given?")
	}
	for i, kv := range reply.Kvs {
		if !w.data.holds(kv, w.data.key(first+i)) {
			return wrong("a key or value is not the one written")
		}
	}
	return nil
}

// openWatch returns when the server has confirmed a watch that starts at the next revision.
func (w *workload) openWatch(client *clientv3.Client) error {
	ctx, cancel := context.WithCancel(context.Background())
	defer time.AfterFunc(w.timeout, cancel).Stop()
	watch := client.Watch(w.withConsistency(ctx), w.data.key(0), clientv3.WithRev(w.revision.Load()+1),
		clientv3.WithCreatedNotify())
	reply, open := <-watch
	switch {
	case !open:
		return errors.New("a watch was not confirmed")
	case reply.Err() != nil:
		return reply.Err()
	case !reply.Created || len(reply.Events) > 0:
		return wrong("a watch did not begin with its confirmation")
	}
	w.mutex.Lock()
	defer w.mutex.Unlock()
	w.watches = append(w.watches, watch)
	return nil
}

// checkWatches writes the watched key, and expects that write as the first event of every watch.
// No request may be in flight.
func (w *workload) checkWatches(client *clientv3.Client) error {
	if len(w.watches) == 0 {
		return nil
	}
	if err := w.put(client, 0); err != nil {
		return err
	}
	deadline := time.After(w.timeout)
	for _, watch := range w.watches {
		select {
		case reply := <-watch:
			if len(reply.Events) != 1 || reply.Events[0].Kv.ModRevision != w.revision.Load() ||
				!w.data.holds(reply.Events[0].Kv, w.data.key(0)) {
				return wrong("a watch did not deliver the expected event")
			}
		case <-deadline:
			return wrong("a watch delivered no event")
		}
	}
	return nil
}
