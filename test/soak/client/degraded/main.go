// Command degraded is the workload of test/chaos/degraded.py, on etcd's Go client.
//
// Its argument is a JSON config. It reads commands from its standard input, one per line, and
// writes a JSON event for each request and each command. It exits at the end of its input.
package main

import (
	"bufio"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"os"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
)

const leaseTTLSeconds = 10

type node struct {
	Name, Endpoint, ReadyURL string

	client *clientv3.Client
	lease  clientv3.LeaseID
}

type workload struct {
	Nodes                              []*node
	IntervalS, TimeoutS, LargePutsPerS float64

	acknowledged sync.Map // each put's revision, by key
}

type event struct {
	Kind  string  `json:"kind"`
	Node  string  `json:"node"`
	Start float64 `json:"start"`
	End   float64 `json:"end"`
	Error string  `json:"error"`
	Term  uint64  `json:"term"`
}

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func now() float64 { return float64(time.Now().UnixMicro()) / 1e6 }

func seconds(count float64) time.Duration { return time.Duration(count * float64(time.Second)) }

func emit(e event) { must(json.NewEncoder(os.Stdout).Encode(e)) }

func incompressible(size int) string {
	value := make([]byte, size)
	_, err := rand.Read(value)
	must(err)
	return string(value)
}

// request calls send with a deadline and emits the outcome. send returns the response's Raft term.
func (w *workload) request(kind string, n *node, send func(context.Context) (uint64, error)) (err error) {
	ctx, cancel := context.WithTimeout(context.Background(), seconds(w.TimeoutS))
	defer cancel()
	e := event{Kind: kind, Node: n.Name, Start: now()}
	if e.Term, err = send(ctx); err != nil {
		e.Error = err.Error()
	}
	e.End = now()
	emit(e)
	return err
}

// require retries a request that the test itself needs.
func (w *workload) require(n *node, send func(context.Context) error) {
	for attempt := 1; ; attempt++ {
		err := w.request("control", n, func(ctx context.Context) (uint64, error) { return 0, send(ctx) })
		if err == nil || attempt == 5 {
			must(err)
			return
		}
		time.Sleep(time.Second)
	}
}

func (w *workload) put(kind string, n *node, number int, value string) {
	w.request(kind, n, func(ctx context.Context) (uint64, error) {
		key := fmt.Sprintf("written/%s/%s/%d", kind, n.Name, number)
		response, err := n.client.Put(ctx, key, value)
		if err != nil {
			return 0, err
		}
		w.acknowledged.Store(key, response.Header.Revision)
		return response.Header.RaftTerm, nil
	})
}

func (n *node) read(ctx context.Context) (uint64, error) {
	response, err := n.client.Get(ctx, "leased/"+n.Name)
	if err != nil {
		return 0, err
	}
	return response.Header.RaftTerm, nil
}

var prober = http.Client{Timeout: 2 * time.Second, Transport: &http.Transport{}} // uses no HTTP proxy

func (n *node) probe(context.Context) (uint64, error) {
	response, err := prober.Get(n.ReadyURL)
	if err != nil {
		return 0, err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s", response.Status, body)
	}
	return 0, err
}

// renew keeps the lease alive. The client gives up after a TTL without an answer, which would end
// a session. Renewal goes on then, to show whether the lease also expires at the server.
func (n *node) renew() {
	for {
		answers, err := n.client.KeepAlive(context.Background(), n.lease)
		must(err)
		for range answers {
		}
		emit(event{Kind: "session ended", Node: n.Name, Start: now()})
		time.Sleep(time.Second)
	}
}

func (w *workload) connect(n *node) {
	// gRPC's default delay between connection attempts would count towards a node's time to heal.
	reconnect := grpc.WithConnectParams(grpc.ConnectParams{MinConnectTimeout: 20 * time.Second,
		Backoff: backoff.Config{BaseDelay: 100 * time.Millisecond, Multiplier: 1.6, MaxDelay: time.Second}})
	var err error
	n.client, err = clientv3.New(clientv3.Config{Endpoints: []string{n.Endpoint},
		DialOptions: []grpc.DialOption{reconnect}, Logger: zap.NewNop()})
	must(err)
	w.require(n, func(ctx context.Context) error {
		lease, err := n.client.Grant(ctx, leaseTTLSeconds)
		if err == nil {
			n.lease = lease.ID
			_, err = n.client.Put(ctx, "leased/"+n.Name, "", clientv3.WithLease(n.lease))
		}
		return err
	})
	go n.renew()
}

// load never waits for a response, so that a slow store gets as many requests as a fast one.
func (w *workload) load() {
	value, ticks := incompressible(256), time.Tick(seconds(w.IntervalS/float64(len(w.Nodes))))
	for i := 0; ; i++ {
		n := w.Nodes[i%len(w.Nodes)]
		go w.put("put", n, i, value)
		go w.request("read", n, n.read)
		go w.request("probe", n, n.probe)
		<-ticks
	}
}

func (w *workload) putLargeValues(ctx context.Context) {
	value, ticks := incompressible(1<<20), time.Tick(seconds(1/w.LargePutsPerS))
	for i := 0; ctx.Err() == nil; i++ {
		go w.put("large put", w.Nodes[i%len(w.Nodes)], i, value)
		<-ticks
	}
}

// churn rewrites ten keys with 100 MiB in all, and compacts so that the store stays small.
func (w *workload) churn(n *node) {
	value, ticks := incompressible(256<<10), time.Tick(40*time.Millisecond)
	w.require(n, func(ctx context.Context) error { // waits for a leader
		_, err := n.read(ctx)
		return err
	})
	for i, failures := 1, 0; i <= 400 && failures < 20; i++ {
		err := w.request("churn", n, func(ctx context.Context) (uint64, error) {
			response, err := n.client.Put(ctx, fmt.Sprint("churn/", i%10), value)
			if err == nil && i%20 == 0 {
				_, err = n.client.Compact(ctx, response.Header.Revision, clientv3.WithCompactPhysical())
			}
			return 0, err
		})
		if err != nil {
			failures++
		}
		<-ticks
	}
}

// verify reports the acknowledged puts that the node lacks, and whether its lease has expired.
func (w *workload) verify(n *node) {
	missing := map[string]int64{}
	w.acknowledged.Range(func(key, revision any) bool {
		missing[key.(string)] = revision.(int64)
		return true
	})
	var list *clientv3.GetResponse
	w.require(n, func(ctx context.Context) (err error) {
		list, err = n.client.Get(ctx, "written/", clientv3.WithPrefix(), clientv3.WithKeysOnly())
		return err
	})
	for _, kv := range list.Kvs {
		if missing[string(kv.Key)] == kv.ModRevision {
			delete(missing, string(kv.Key))
		}
	}
	for key := range missing {
		emit(event{Kind: "write lost", Node: n.Name, Error: key})
	}
	w.require(n, func(ctx context.Context) error {
		_, err := n.client.Put(ctx, "leased/"+n.Name, "", clientv3.WithLease(n.lease))
		if errors.Is(err, rpctypes.ErrLeaseNotFound) {
			emit(event{Kind: "lease expired", Node: n.Name})
			return nil
		}
		return err
	})
}

func main() {
	var w workload
	must(json.Unmarshal([]byte(os.Args[1]), &w))
	byName := map[string]*node{}
	for _, n := range w.Nodes {
		w.connect(n)
		byName[n.Name] = n
	}
	go w.load()
	large, stopLarge := context.WithCancel(context.Background())
	defer stopLarge()
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		var command, name string
		fmt.Sscan(input.Text(), &command, &name)
		switch command {
		case "start-large":
			go w.putLargeValues(large)
		case "stop-large":
			stopLarge()
		case "churn":
			w.churn(byName[name])
		case "verify":
			w.verify(byName[name])
		default:
			log.Fatalf("unknown command %q", command)
		}
		emit(event{Kind: input.Text()})
	}
}
