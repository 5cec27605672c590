package main

import (
	"context"
	"fmt"
	"math"
	"math/rand"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
)

const (
	stormPrefix        = "/storm/"
	callsPerConnection = 4
	fanOutPuts         = 10
	listedValueBytes   = 4000
)

type watchKind int

const (
	prompt    watchKind = iota
	stalled             // reads only after the writes
	oversized           // may be canceled, with the documented reason
)

// storm runs f with new connections for `calls` calls, and then deletes the keys that it wrote.
// Nothing is compacted meanwhile, so there is no reason to end a watch.
func (w *workload) storm(nodes []*node, calls int, f func(crowd []*node) error, options ...grpc.DialOption) error {
	w.storming.Store(true)
	defer w.storming.Store(false)
	crowd := make([]*node, len(nodes)+calls/callsPerConnection)
	w.inParallel(8, len(crowd), func(i int, _ *rand.Rand) error {
		n := nodes[i%len(nodes)]
		crowd[i] = &node{n.name, w.dial(n.client.Endpoints(), options...), w.check, n.namespace}
		return nil
	})
	for _, n := range crowd {
		defer n.client.Close()
	}
	if err := f(crowd); err != nil {
		return err
	}
	return w.clearStorm()
}

func (w *workload) clearStorm() error {
	return retry(patience, func() error { return pick(w.seeds, w.nodes).clear(stormPrefix) })
}

func (w *workload) putStorm(count, size int) error {
	return w.inParallel(4, count, func(i int, rng *rand.Rand) error {
		return retry(patience, func() error { return pick(rng, w.nodes).put(fmt.Sprint(stormPrefix, i), w.value(rng, size)) })
	})
}

// relist has `count` clients list the same `size` bytes at once, without pages.
func (w *workload) relist(nodes []*node, count, size int) error {
	// grpc-go 1.41 can fail a call whose headers are queued while its window grows (grpc-go issue 5358).
	fixedWindow := grpc.WithInitialWindowSize(256 << 10)
	return w.storm(nodes, count, func(crowd []*node) error {
		if err := w.putStorm(size/listedValueBytes, listedValueBytes); err != nil {
			return err
		}
		ctx, cancel := context.WithTimeout(context.Background(), patience)
		defer cancel()
		return w.inParallel(count, count, func(i int, _ *rand.Rand) error {
			return retry(patience, func() error {
				n, floor := crowd[i%len(crowd)], w.check.floor()
				response, err := n.client.Get(ctx, stormPrefix, clientv3.WithPrefix())
				if !n.failed(err) {
					var got summary
					summarize(response.Kvs, &got)
					w.check.read("relists", n.name, scope{stormPrefix, true}, floor, response.Header.Revision, got)
				}
				return err
			})
		})
	}, fixedWindow)
}

// fanOut sends a few values of `size` bytes to each of `count` watchers.
func (w *workload) fanOut(nodes []*node, count, size int) error {
	return w.storm(nodes, count, func(crowd []*node) error {
		return w.watchStorm(crowd, count, prompt, func() error { return w.putStorm(fanOutPuts, size) })
	})
}

// outrunWatchers writes `size` bytes while `count` watchers do not read. They then catch up.
func (w *workload) outrunWatchers(nodes []*node, count, size int) error {
	return w.storm(nodes, count, func(crowd []*node) error {
		return w.watchStorm(crowd, count, stalled, func() error { return w.putStorm(size/ballastBytes, ballastBytes) })
	}, grpc.WithInitialWindowSize(64<<10))
}

// deleteWatched deletes `size` bytes with one request, under `count` watches with prev_kv.
func (w *workload) deleteWatched(nodes []*node, count, size int, kind watchKind) error {
	return w.storm(nodes, count, func(crowd []*node) error {
		if err := w.putStorm(size/ballastBytes, ballastBytes); err != nil {
			return err
		}
		return w.watchStorm(crowd, count, kind, w.clearStorm)
	})
}

// watchStorm opens `count` watches, calls write, and requires every watch to get all events.
func (w *workload) watchStorm(crowd []*node, count int, kind watchKind, write func() error) error {
	ctx, cancel := context.WithTimeout(context.Background(), 2*patience)
	defer cancel()
	after, last := w.check.floor(), stormPrefix+"last"
	written, results := make(chan struct{}), make(chan error, count)
	err := w.inParallel(8, count, func(i int, _ *rand.Rand) error {
		return retry(patience, func() error {
			n := crowd[i%len(crowd)]
			stream, err := n.openStormWatch(ctx, after)
			if n.failed(err) {
				return err
			}
			go func() {
				if kind == stalled {
					<-written
				}
				results <- n.receiveUntil(stream, after, last)
			}()
			return nil
		})
	})
	if err == nil {
		err = write()
	}
	close(written)
	if err == nil {
		err = retry(patience, func() error { return pick(w.seeds, w.nodes).put(last, w.value(w.seeds, podBytes)) })
	}
	for i := 0; i < count && err == nil; i++ {
		err = <-results
		if kind == oversized && err != nil && strings.Contains(err.Error(), "one revision exceed the memory limit") {
			err = nil
		}
	}
	return err
}

// openStormWatch bypasses the client's Watch, which reads ahead without limit and hides lost streams.
func (n *node) openStormWatch(ctx context.Context, after int64) (pb.Watch_WatchClient, error) {
	stream, err := pb.NewWatchClient(n.client.ActiveConnection()).Watch(ctx, grpc.MaxCallRecvMsgSize(math.MaxInt32))
	if err != nil {
		return nil, err
	}
	create := &pb.WatchCreateRequest{Key: []byte(stormPrefix), RangeEnd: []byte(clientv3.GetPrefixRangeEnd(stormPrefix)),
		StartRevision: after + 1, PrevKv: true}
	stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}}) // Recv returns its error
	_, err = receive(stream)
	return stream, err
}

func receive(stream pb.Watch_WatchClient) (*pb.WatchResponse, error) {
	response, err := stream.Recv()
	if err == nil && response.Canceled {
		err = fmt.Errorf("canceled with compact revision %d: %s", response.CompactRevision, response.CancelReason)
	}
	return response, err
}

// receiveUntil passes a watch's events to the checker, until one has the key `last`.
func (n *node) receiveUntil(stream pb.Watch_WatchClient, after int64, last string) error {
	for done := false; !done; {
		response, err := receive(stream)
		if err != nil {
			return fmt.Errorf("a watch at %s was lost after revision %d: %w", n.name, after, err)
		}
		var events []event
		for _, e := range response.Events {
			events = append(events, eventOf(e.Kv, e.PrevKv))
			done = done || string(e.Kv.Key) == last
		}
		if len(events) > 0 {
			n.check.watched(n.name, stormPrefix, after, events)
			after = events[len(events)-1].mod
		}
	}
	return nil
}
