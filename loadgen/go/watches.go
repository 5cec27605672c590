package main

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// watches holds the confirmed watches of a run, by the number of their key.
type watches struct {
	begun atomic.Int64
	mutex sync.Mutex // guards byKey while watches are opened
	byKey map[int][]clientv3.WatchChan
}

// openWatch returns when the server has confirmed a watch of the next key. The watch stays open.
func (w *workload) openWatch(ctx context.Context, client *clientv3.Client) error {
	number := int(w.watches.begun.Add(1)-1) % w.keys
	how := []clientv3.OpOption{clientv3.WithCreatedNotify()}
	if !w.fromNow {
		how = append(how, clientv3.WithRev(w.revision.Load()+1))
	}
	life, cancel := context.WithCancel(context.Background())
	defer context.AfterFunc(ctx, cancel)() // only a timeout before the confirmation cancels the watch
	watch := client.Watch(life, w.data.key(number), how...)
	reply, open := <-watch
	switch {
	case !open:
		return errors.New("a watch was not confirmed")
	case reply.Err() != nil:
		return reply.Err()
	case !reply.Created || len(reply.Events) > 0:
		return wrong("a watch did not begin with its confirmation")
	}
	w.watches.mutex.Lock()
	defer w.watches.mutex.Unlock()
	w.watches.byKey[number] = append(w.watches.byKey[number], watch)
	return nil
}

// checkWatches writes each watched key, and expects that write as the next event of all its watches.
// No other request may be in flight.
func (w *workload) checkWatches(ctx context.Context, client *clientv3.Client) error {
	before := w.revision.Load()
	return inParallel(len(w.watches.byKey), func(number int) error {
		if err := w.put(ctx, client, number); err != nil {
			return err
		}
		for _, watch := range w.watches.byKey[number] {
			select {
			case reply := <-watch:
				if len(reply.Events) != 1 || reply.Events[0].Kv.ModRevision <= before ||
					!w.data.holds(reply.Events[0].Kv, w.data.key(number)) {
					return wrong("a watch did not deliver the expected event")
				}
			case <-ctx.Done():
				return wrong("a watch delivered no event")
			}
		}
		return nil
	})
}
