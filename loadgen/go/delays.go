package main

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// delays holds the state of watch-delay, whose requests last from a put until its event.
type delays struct {
	writer  *clientv3.Client
	written atomic.Int64
	waiting sync.Map // the channel that ends each request, by the value that it wrote
}

// watchPrefix connects the writer, and opens the one watch that ends all requests. Nothing else may
// write to the store, so a gap between revisions is a lost event.
func (w *workload) watchPrefix(ctx context.Context, client *clientv3.Client) (err error) {
	config := clientv3.Config{Endpoints: strings.Split(w.writeTo, ","), DialTimeout: w.timeout}
	if w.delays.writer, err = clientv3.New(config); err != nil {
		return err
	}
	if err = w.firstRequest(ctx, w.delays.writer); err != nil {
		return err
	}
	next := w.revision.Load() + 1
	watch := client.Watch(context.Background(), w.prefix, clientv3.WithPrefix(), clientv3.WithRev(next))
	go func() {
		for reply := range watch {
			exitOn(reply.Err(), 1)
			for _, event := range reply.Events {
				if event.Kv.ModRevision != next {
					exitOn(wrong("a watch skipped or repeated a revision"), 1)
				}
				next++
				if done, found := w.delays.waiting.LoadAndDelete(string(event.Kv.Value)); found {
					done.(chan error) <- nil
				}
			}
		}
		exitOn(errors.New("the watch ended"), 1)
	}()
	return nil
}

// awaitEvent writes the next key and returns at its event, which can precede the put's reply.
func (w *workload) awaitEvent(ctx context.Context, _ *clientv3.Client) error {
	key := w.data.key(int(w.delays.written.Add(1)) % w.keys)
	value, done := w.data.value(key), make(chan error, 2)
	w.delays.waiting.Store(value, done)
	go func() {
		if _, err := w.delays.writer.Put(context.Background(), key, value); err != nil {
			done <- err
		}
	}()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return wrong("a watch delivered no event")
	}
}
