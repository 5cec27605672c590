// Command client is the soak test's workload and history checker, on etcd's Go client.
//
// It reads JSON lines from its standard input: a config, and then commands. It answers each command
// with one reply line, and exits at the end of its input.
package main

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"log"
	"math/rand"
	"os"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
)

// A node that was paused during a flood may answer serializable reads from before it.
const windowRevisions = 400_000

type config struct {
	Nodes, Tenants  []struct{ Name, Endpoint string }
	CA, Cert, Key   string
	User, Password  string
	RootPassword    string
	Keys            int
	Seed            int64
	TokenTTLSeconds int
}

type reply struct {
	Error      string           `json:"error"`
	Revision   int64            `json:"revision"`
	Checked    map[string]int64 `json:"checked"`
	Violations []string         `json:"violations"`
}

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func connect(secure *tls.Config, user, password string, endpoints []string, options ...grpc.DialOption) *clientv3.Client {
	// gRPC's default delay between connection attempts would count towards a node's time to recover.
	reconnect := grpc.WithConnectParams(grpc.ConnectParams{MinConnectTimeout: 20 * time.Second,
		Backoff: backoff.Config{BaseDelay: 100 * time.Millisecond, Multiplier: 1.6, MaxDelay: time.Second}})
	var client *clientv3.Client
	must(retry(patience, func() (err error) {
		client, err = clientv3.New(clientv3.Config{Endpoints: endpoints, TLS: secure, Username: user, Password: password,
			DialTimeout: requestTimeout, DialOptions: append(options, reconnect), Logger: zap.NewNop()})
		return err
	}))
	return client
}

// sleeper returns a step for a client that is idle for longer than its token lasts. It counts an
// expiry when a token that has worked is refused, and etcd's client then logs in again by itself.
func sleeper(cfg config, secure *tls.Config, endpoints []string, check *checker) func(*rand.Rand) {
	var refused atomic.Bool
	observe := func(ctx context.Context, method string, request, response any, connection *grpc.ClientConn,
		invoke grpc.UnaryInvoker, options ...grpc.CallOption) error {
		err := invoke(ctx, method, request, response, connection, options...)
		if is(err, rpctypes.ErrInvalidAuthToken) {
			refused.Store(true)
		}
		return err
	}
	client := connect(secure, cfg.User, cfg.Password, endpoints, grpc.WithChainUnaryInterceptor(observe))
	n, worked := &node{name: "any node", client: client, check: check}, false
	return func(*rand.Rand) {
		refused.Store(false)
		_, err := n.get(context.Background(), "linearizable reads", podKey(0), check.floor())
		if worked && refused.Load() && err == nil {
			check.count("token expiries")
		}
		worked = err == nil
	}
}

func newWorkload(cfg config) *workload {
	secure, err := transport.TLSInfo{TrustedCAFile: cfg.CA, CertFile: cfg.Cert, KeyFile: cfg.Key}.ClientConfig()
	must(err)
	w := &workload{check: newChecker(windowRevisions), keys: cfg.Keys, seeds: rand.New(rand.NewSource(cfg.Seed)),
		watched: make([]atomic.Int64, len(cfg.Nodes))}
	w.dial = func(endpoints []string, options ...grpc.DialOption) *clientv3.Client {
		return connect(secure, cfg.User, cfg.Password, endpoints, options...)
	}
	var endpoints []string
	for _, n := range cfg.Nodes {
		w.nodes = append(w.nodes, &node{name: n.Name, client: w.dial([]string{n.Endpoint}), check: w.check})
		endpoints = append(endpoints, n.Endpoint)
	}
	for _, t := range cfg.Tenants {
		n := &node{t.Name + "'s namespace", w.dial([]string{t.Endpoint}), w.check, hotPrefix}
		w.tenants = append(w.tenants, &tenant{node: n})
	}
	w.root = &node{name: "any node", client: connect(secure, "root", cfg.RootPassword, endpoints), check: w.check}
	w.every(10*time.Millisecond, func(rng *rand.Rand) { w.follow(pick(rng, w.nodes)) })
	w.every(3*time.Duration(cfg.TokenTTLSeconds)*time.Second, sleeper(cfg, secure, endpoints, w.check))
	return w
}

func main() {
	input, output := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
	var cfg config
	must(input.Decode(&cfg))
	w := newWorkload(cfg)
	for {
		var c command
		if input.Decode(&c) != nil {
			return
		}
		var r reply
		if err := w.run(c); err != nil {
			r.Error = err.Error()
		}
		r.Revision = w.check.modelRevision()
		r.Checked, r.Violations = w.check.report()
		must(output.Encode(r))
	}
}
