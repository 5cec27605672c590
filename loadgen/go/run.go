package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// inParallel runs work(0) to work(count-1) concurrently and returns the first of their errors.
func inParallel(count int, work func(index int) error) error {
	results := make(chan error, count)
	for index := range count {
		go func() { results <- work(index) }()
	}
	var first error
	for range count {
		if err := <-results; first == nil {
			first = err
		}
	}
	return first
}

// endpoints returns the targets of one client. With fewer clients than targets, each has several
// and balances over them, so that a result does not depend on which target is the leader.
func endpoints(o *options, index int) []string {
	var found []string
	for i := index % len(o.targets); i < len(o.targets); i += o.connections {
		found = append(found, o.targets[i])
	}
	return found
}

// connect returns clients that have each completed a linearizable read.
func connect(w *workload) ([]*clientv3.Client, error) {
	clients := make([]*clientv3.Client, w.connections)
	dialers := min(w.connections, 32)
	return clients, inParallel(dialers, func(dialer int) error {
		for i := dialer; i < len(clients); i += dialers {
			config := clientv3.Config{Endpoints: endpoints(w.options, i), DialTimeout: w.timeout}
			client, err := clientv3.New(config)
			if err != nil {
				return fmt.Errorf("cannot connect to %v: %w", config.Endpoints, err)
			}
			ctx, cancel := context.WithTimeout(context.Background(), w.timeout)
			reply, err := client.Get(ctx, w.prefix)
			cancel()
			if err != nil {
				return fmt.Errorf("cannot read from %v: %w", config.Endpoints, err)
			}
			w.observe(reply.Header.GetRevision())
			clients[i] = client
		}
		return nil
	})
}

func preload(w *workload, clients []*clientv3.Client) error {
	writers := min(w.keys, 256)
	return inParallel(writers, func(writer int) error {
		for key := writer; key < w.keys; key += writers {
			if err := w.put(clients[writer%len(clients)], key); err != nil {
				return fmt.Errorf("--preload: %w", err)
			}
		}
		return nil
	})
}

// load runs the closed loop until more returns false. Each goroutine takes its connections in turn
// if there are more connections than goroutines.
func load(w *workload, clients []*clientv3.Client, m *meter, more func() bool) {
	var all sync.WaitGroup
	for index := range w.clients {
		all.Add(1)
		go func() {
			defer all.Done()
			for turn := index; more(); turn += w.clients {
				connection := index
				if w.clients < len(clients) {
					connection = turn
				}
				began := time.Now()
				name, err := w.next(clients[connection%len(clients)])
				m.add(name, time.Since(began), err)
				if err != nil {
					time.Sleep(10 * time.Millisecond)
				}
			}
		}()
	}
	all.Wait()
}

func measure(w *workload, clients []*clientv3.Client) *result {
	m := newMeter(w.processes)
	var over atomic.Bool
	defer over.Store(true)
	go w.writeMeanwhile(clients[0], m, &over)
	if w.operations > 0 {
		var sent atomic.Int64
		m.begin()
		load(w, clients, m, func() bool { return sent.Add(1) <= w.operations })
		m.end()
		return m.result()
	}
	go func() {
		time.Sleep(w.warmup)
		m.begin()
		time.Sleep(w.duration)
		m.end()
		over.Store(true)
	}()
	load(w, clients, m, func() bool { return !over.Load() })
	return m.result()
}

func run(o *options) (*result, error) {
	w := &workload{options: o, data: newDataSet(o)}
	clients, err := connect(w)
	if err == nil && o.preload {
		err = preload(w, clients)
	}
	if err != nil {
		return nil, err
	}
	found := measure(w, clients)
	if err := w.checkWatches(clients[0]); err != nil {
		return nil, err
	}
	if len(found.Series) == 0 {
		return nil, errors.New("no request ended during the measurement")
	}
	return found, nil
}
