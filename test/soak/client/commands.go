package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
)

const (
	ballastPrefix = "/ballast/"
	ballastBytes  = 512 << 10
	txnOpsMax     = 128
)

// A command is a request from the program that injects the faults. All but "start" have finished
// when they are answered.
type command struct {
	Do      string
	Nodes   []string // to send requests to; by default all
	Count   int
	Bytes   int
	Seconds int
	On      bool
}

func (w *workload) run(c command) error {
	nodes := w.named(c.Nodes)
	switch c.Do {
	case "start":
		err := w.load(nodes)
		w.start()
		return err
	case "probe":
		return w.probe(nodes, time.Duration(c.Seconds)*time.Second)
	case "flood":
		return w.flood(nodes, c.Count, c.Bytes)
	case "relist":
		return w.relist(nodes, c.Count, c.Bytes)
	case "fan-out":
		return w.fanOut(nodes, c.Count, c.Bytes)
	case "slow watchers":
		return w.outrunWatchers(nodes, c.Count, c.Bytes)
	case "prev_kv delete":
		return w.deleteWatched(nodes, c.Count, c.Bytes, prompt)
	case "oversized prev_kv delete":
		return w.deleteWatched(nodes, c.Count, c.Bytes, oversized)
	case "fill":
		return w.fill(nodes, c.Bytes)
	case "clear":
		return retry(patience, func() error { return pick(w.seeds, nodes).clear(ballastPrefix) })
	case "compact":
		return retry(patience, func() error { return w.compact(w.check.modelRevision()) })
	case "quiet":
		w.quiet.Store(c.On)
		return nil
	case "list":
		return retry(patience, func() error {
			_, err := pick(w.seeds, nodes).list("full lists", "/", 10*pageKeys)
			return err
		})
	case "settle":
		return w.settle()
	}
	return fmt.Errorf("unknown command %q", c.Do)
}

func (w *workload) named(names []string) (nodes []*node) {
	for _, n := range w.nodes {
		for _, name := range names {
			if n.name == name {
				nodes = append(nodes, n)
			}
		}
	}
	if nodes == nil {
		return w.nodes
	}
	return nodes
}

// inParallel runs job(0) to job(count - 1) on several goroutines, and returns the first error.
func (w *workload) inParallel(workers, count int, job func(int, *rand.Rand) error) (first error) {
	var next atomic.Int64
	results := make(chan error)
	for i := 0; i < workers; i++ {
		go func(rng *rand.Rand) {
			var err error
			for i := next.Add(1); i <= int64(count) && err == nil; i = next.Add(1) {
				err = job(int(i-1), rng)
			}
			next.Store(int64(count))
			results <- err
		}(w.newRand())
	}
	for i := 0; i < workers; i++ {
		if err := <-results; first == nil {
			first = err
		}
	}
	return first
}

func (w *workload) load(nodes []*node) error {
	return w.inParallel(4, (w.keys+txnOpsMax-1)/txnOpsMax, func(batch int, rng *rand.Rand) error {
		return retry(patience, func() error {
			var pods []mutation
			for i := batch * txnOpsMax; i < (batch+1)*txnOpsMax && i < w.keys; i++ {
				pods = append(pods, mutation{key: podKey(i), value: w.value(rng, podBytes), expect: anyRevision})
			}
			_, err := pick(rng, nodes).commit(pods)
			return err
		})
	})
}

// probe requires a linearizable read from every node within the limit.
func (w *workload) probe(nodes []*node, limit time.Duration) error {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	return w.inParallel(len(nodes), len(nodes), func(i int, rng *rand.Rand) error {
		return retry(limit, func() error {
			if _, err := nodes[i].get(ctx, "probes", podKey(rng.Intn(hotKeys)), w.check.floor()); err != nil {
				return fmt.Errorf("linearizable read at %s: %w", nodes[i].name, err)
			}
			return nil
		})
	})
}

// flood overwrites a few keys, with one log entry each time.
func (w *workload) flood(nodes []*node, count, size int) error {
	workers := 256
	if size > hotPodBytes {
		workers = 8
	}
	return w.inParallel(workers, count, func(i int, rng *rand.Rand) error {
		key := fmt.Sprintf("/flood/%d/%d", size, i%(4*workers))
		return retry(patience, func() error { return pick(rng, nodes).put(key, w.value(rng, size)) })
	})
}

// fill adds large keys until a write is refused for lack of space. Voters check their quota only
// once a second, so it slows down when the ballast alone would exceed that.
func (w *workload) fill(nodes []*node, quotaBytes int) error {
	for keys, full := 0, false; !full; keys++ {
		err := retry(patience, func() error {
			err := pick(w.seeds, nodes).put(fmt.Sprint(ballastPrefix, keys), w.value(w.seeds, ballastBytes))
			if full = is(err, rpctypes.ErrNoSpace); full {
				return nil
			}
			if err == nil && keys*ballastBytes > quotaBytes {
				return errors.New("writes beyond the quota are accepted")
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// settle writes a watched key, and waits until every informer has it and all responses that
// arrived before are checked.
func (w *workload) settle() error {
	var revision int64
	err := retry(patience, func() (err error) {
		marker := mutation{key: hotPrefix + "marker", value: w.value(w.seeds, podBytes), expect: anyRevision}
		revision, err = pick(w.seeds, w.nodes).commit([]mutation{marker})
		return err
	})
	if err != nil {
		return err
	}
	floor := w.check.floor()
	return retry(patience, func() error {
		if reached := w.check.modelRevision(); reached < floor {
			return fmt.Errorf("a response had revision %d, but the watch of all keys is at %d", floor, reached)
		}
		for i, n := range w.nodes {
			if reached := w.watched[i].Load(); reached < revision {
				return fmt.Errorf("the watch at %s is at revision %d, and lacks %d", n.name, reached, revision)
			}
		}
		for _, t := range w.tenants {
			if reached := t.watched.Load(); reached < revision {
				return fmt.Errorf("the watch at %s is at revision %d, and lacks %d", t.name, reached, revision)
			}
		}
		return nil
	})
}
