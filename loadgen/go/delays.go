package main

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// delays holds the state of watch-delay, whose requests last from a put until its event.
type delays struct {
	writer  *clientv3.Client
	written atomic.Int64
	// Each maps the value that a request wrote to the channel that takes its event's time of arrival.
	atTarget, atWriter sync.Map
}

// watchPrefix connects the writer, and opens one watch there and one at the target.
func (w *workload) watchPrefix(ctx context.Context, client *clientv3.Client) (err error) {
	config := clientv3.Config{Endpoints: strings.Split(w.writeTo, ","), DialTimeout: w.timeout}
	if w.delays.writer, err = clientv3.New(config); err != nil {
		return err
	}
	if err = w.firstRequest(ctx, w.delays.writer); err != nil {
		return err
	}
	next := w.revision.Load() + 1
	go w.timeEvents(client, next, &w.delays.atTarget)
	go w.timeEvents(w.delays.writer, next, &w.delays.atWriter)
	return nil
}

// timeEvents watches from revision next. Nothing else may write to the store, so a gap between
// revisions is a lost event.
func (w *workload) timeEvents(client *clientv3.Client, next int64, waiting *sync.Map) {
	for reply := range client.Watch(context.Background(), w.prefix, clientv3.WithPrefix(), clientv3.WithRev(next)) {
		exitOn(reply.Err(), 1)
		for _, event := range reply.Events {
			if event.Kv.ModRevision != next {
				exitOn(wrong("a watch skipped or repeated a revision"), 1)
			}
			next++
			if arrival, found := waiting.LoadAndDelete(string(event.Kv.Value)); found {
				arrival.(chan time.Time) <- time.Now()
			}
		}
	}
	exitOn(errors.New("the watch ended"), 1)
}

// awaitEvent writes the next key and returns at its event, which can precede the put's reply. The
// series watch-lag gets the time by which that event followed the one on the writer's connection.
func (w *workload) awaitEvent(ctx context.Context, _ *clientv3.Client) error {
	key := w.data.key(int(w.delays.written.Add(1)) % w.keys)
	value, failed := w.data.value(key), make(chan error, 1)
	atTarget, atWriter := make(chan time.Time, 1), make(chan time.Time, 1)
	w.delays.atTarget.Store(value, atTarget)
	w.delays.atWriter.Store(value, atWriter)
	go func() {
		if _, err := w.delays.writer.Put(context.Background(), key, value); err != nil {
			failed <- err
		}
	}()
	select {
	case arrived := <-atTarget:
		var lag time.Duration
		if len(atWriter) > 0 {
			lag = max(arrived.Sub(<-atWriter), 0)
		}
		w.meter.add(lagSeries, lag, nil)
		return nil
	case err := <-failed:
		return err
	case <-ctx.Done():
		return wrong("a watch delivered no event")
	}
}
