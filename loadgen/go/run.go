package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
)

// inParallel runs work(0) to work(count-1), up to 64 at a time, and returns one of their errors.
func inParallel(count int, work func(index int) error) error {
	workers := min(count, 64)
	results := make(chan error, workers)
	for worker := range workers {
		go func() {
			var err error
			for index := worker; index < count && err == nil; index += workers {
				err = work(index)
			}
			results <- err
		}()
	}
	var first error
	for range workers {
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

// saveReplies returns an interceptor that writes each reply to the file, so that the last one stays.
func saveReplies(path string) grpc.UnaryClientInterceptor {
	return func(ctx context.Context, method string, request, reply any, connection *grpc.ClientConn,
		invoke grpc.UnaryInvoker, how ...grpc.CallOption) error {
		if err := invoke(ctx, method, request, reply, connection, how...); err != nil {
			return err
		}
		message, err := proto.Marshal(reply.(proto.Message))
		if err != nil {
			return err
		}
		return os.WriteFile(path, message, 0o600)
	}
}

// firstRequest is a linearizable read. A server with a canned reply gets the scenario's request.
func (w *workload) firstRequest(ctx context.Context, client *clientv3.Client) error {
	if w.canned {
		return requests[w.scenario](w, ctx, client)
	}
	reply, err := client.Get(ctx, w.prefix)
	if err == nil {
		w.observe(reply.Header.GetRevision())
	}
	return err
}

func (o *options) config(targets []string) clientv3.Config {
	config := clientv3.Config{Endpoints: targets, DialTimeout: o.timeout}
	config.Username, config.Password, _ = strings.Cut(o.user, ":")
	if o.tls.TrustedCAFile != "" {
		config.TLS = got(o.tls.ClientConfig())
	}
	return config
}

// connect returns clients that have each completed a request.
func connect(w *workload) ([]*clientv3.Client, error) {
	clients := make([]*clientv3.Client, w.connections)
	return clients, inParallel(len(clients), func(i int) (err error) {
		config := w.config(endpoints(w.options, i))
		if w.saveReply != "" {
			config.DialOptions = []grpc.DialOption{grpc.WithChainUnaryInterceptor(saveReplies(w.saveReply))}
		}
		if clients[i], err = w.newClient(config); err == nil {
			err = w.send(clients[i], (*workload).firstRequest)
		}
		if err != nil {
			return fmt.Errorf("cannot read from %v: %w", config.Endpoints, err)
		}
		return nil
	})
}

// prepare opens the watches or grants the leases that the scenario needs.
func prepare(w *workload, clients []*clientv3.Client) error {
	switch w.scenario {
	case "get":
		return w.prepareGets(clients)
	case "fan-out":
		return inParallel(w.watchers, func(i int) error { return w.send(clients[i%len(clients)], (*workload).openWatch) })
	case "watch-delay":
		return w.send(clients[0], (*workload).watchPrefix)
	case "keepalive":
		w.leases = make([]clientv3.LeaseID, w.keys)
		return inParallel(w.keys, func(i int) error {
			return w.send(clients[0], func(_ *workload, ctx context.Context, client *clientv3.Client) error {
				reply, err := client.Grant(ctx, leaseSeconds)
				if err == nil {
					w.leases[i] = reply.ID
				}
				return err
			})
		})
	}
	return nil
}

// openLoop starts requests at --rate until more returns false, whatever became of earlier ones.
// Latency counts from the scheduled start. It does not wait for the last replies.
func openLoop(w *workload, clients []*clientv3.Client, m *meter, more func() bool) {
	for turn, began := 0, time.Now(); more(); turn++ {
		due := began.Add(time.Duration(turn) * time.Second / time.Duration(w.rate))
		// time.Sleep would round up to a millisecond, and add that to the latency.
		for wait := time.Until(due); wait > 0; wait = time.Until(due) {
			pause := syscall.NsecToTimespec(int64(wait))
			_ = syscall.Nanosleep(&pause, nil) // the loop resumes an interrupted sleep
		}
		w.inFlight.Add(1)
		go func() {
			defer w.inFlight.Done()
			err := w.send(clients[turn%len(clients)], requests[w.scenario])
			m.add(w.scenario, time.Since(due), err)
		}()
	}
}

// closedLoop sends requests until more returns false. Each goroutine takes its connections in turn
// if there are more connections than goroutines.
func closedLoop(w *workload, clients []*clientv3.Client, m *meter, more func() bool) {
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
				err := w.send(clients[connection%len(clients)], requests[w.scenario])
				m.add(w.scenario, time.Since(began), err)
				if err != nil {
					time.Sleep(10 * time.Millisecond)
				}
			}
		}()
	}
	all.Wait()
}

func measure(w *workload, clients []*clientv3.Client) *result {
	if w.feature != "" {
		return runFeature(w, clients[0])
	}
	m := w.meter
	if w.operations > 0 {
		var sent atomic.Int64
		m.begin()
		closedLoop(w, clients, m, func() bool { return sent.Add(1) <= w.operations })
		m.end()
		return m.result()
	}
	var over atomic.Bool
	go func() {
		time.Sleep(w.warmup)
		if w.pause > 0 {
			exitOn(syscall.Kill(w.pause, syscall.SIGSTOP), 1)
		}
		m.begin()
		if w.untilEOF {
			fmt.Println()
			_, _ = io.Copy(io.Discard, os.Stdin) // an error ends the input too
		} else {
			time.Sleep(w.duration)
			m.end()
		}
		over.Store(true)
	}()
	load := closedLoop
	if w.rate > 0 {
		load = openLoop
	} else if w.scenario == "get" {
		load = untimedLoop
	}
	load(w, clients, m, func() bool { return !over.Load() })
	if w.untilEOF {
		w.inFlight.Wait() // the last requests may be the slowest
		m.end()
	}
	return m.result()
}

func run(o *options) (*result, error) {
	w := &workload{options: o, data: newDataSet(o), meter: newMeter(o.processes)}
	w.watches.byKey = map[int][]clientv3.WatchChan{}
	clients, err := connect(w)
	if err == nil {
		err = prepare(w, clients)
	}
	if err != nil {
		return nil, err
	}
	found := measure(w, clients)
	found.Caches = w.cacheCounts(clients)
	if err := w.send(clients[0], (*workload).checkWatches); err != nil {
		return nil, err
	}
	if len(found.Series) == 0 {
		return nil, errors.New("no request ended during the measurement")
	}
	return found, nil
}
