// Command balanced runs etcd clients through a load balancer until its standard input closes, and
// then prints its counts as JSON. Each client has a connection of its own, reads and writes at a
// fixed pace, watches its writes and keeps a lease alive.
package main

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"log"
	"net"
	"os"
	"strings"
	"sync"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
)

var (
	endpoint = flag.String("endpoint", "", "host:port")
	clients  = flag.Int("clients", 60, "number of clients")
	pause    = flag.Duration("pause", 200*time.Millisecond, "between a client's calls")
	delay    = flag.Duration("delay", 0, "before each write to a socket")
	size     = flag.Int("size", 10, "bytes of a value")
	ca       = flag.String("cacert", "", "use TLS with this CA")
	password = flag.String("password", "", "log in as root")

	mutex  sync.Mutex
	counts = map[string]int{}
)

func count(name string, err error) {
	mutex.Lock()
	defer mutex.Unlock()
	if err != nil {
		name = fmt.Sprintf("failed %s: %v", name, err)
	}
	counts[name]++
}

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

type slowConn struct{ net.Conn }

func (c slowConn) Write(data []byte) (int, error) {
	time.Sleep(*delay)
	return c.Conn.Write(data)
}

func connect() *clientv3.Client {
	dial := func(context.Context, string) (net.Conn, error) {
		conn, err := net.Dial("tcp", *endpoint)
		count("connections", err)
		return slowConn{conn}, err
	}
	// These run inside etcd's retry loop, so they also see the failures that it hides.
	unary := func(ctx context.Context, method string, request, reply any, conn *grpc.ClientConn,
		next grpc.UnaryInvoker, options ...grpc.CallOption) error {
		err := next(ctx, method, request, reply, conn, options...)
		count(method[strings.LastIndex(method, "/")+1:], err)
		return err
	}
	stream := func(ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string,
		next grpc.Streamer, options ...grpc.CallOption) (grpc.ClientStream, error) {
		opened, err := next(ctx, desc, conn, method, options...)
		count(desc.StreamName, err)
		return opened, err
	}
	config := clientv3.Config{Endpoints: []string{*endpoint}, Logger: zap.NewNop(),
		Username: "root", Password: *password, DialOptions: []grpc.DialOption{grpc.WithContextDialer(dial),
			grpc.WithChainUnaryInterceptor(unary), grpc.WithChainStreamInterceptor(stream)}}
	if *delay > 0 {
		// grpc-go 1.41 can fail a call whose headers are queued while its window grows (grpc-go issue 5358).
		config.DialOptions = append(config.DialOptions, grpc.WithInitialWindowSize(128<<10))
	}
	var err error
	if *ca != "" {
		config.TLS, err = transport.TLSInfo{TrustedCAFile: *ca}.ClientConfig()
		must(err)
	}
	client, err := clientv3.New(config)
	must(err)
	return client
}

func run(running context.Context, key string) {
	client, ctx := connect(), context.Background()
	lease, err := client.Grant(ctx, 30)
	must(err)
	_, err = client.KeepAlive(ctx, lease.ID)
	must(err)
	events := client.Watch(ctx, key, clientv3.WithRev(lease.Revision+1))
	for i := 0; running.Err() == nil; i++ {
		time.Sleep(*pause)
		if i%4 != 0 {
			_, err = client.Get(ctx, key)
			must(err)
			continue
		}
		put, err := client.Put(ctx, key, strings.Repeat("x", *size), clientv3.WithLease(lease.ID))
		must(err)
		if got := <-events; len(got.Events) != 1 || got.Events[0].Kv.ModRevision != put.Header.Revision {
			log.Fatalf("the watch missed revision %d: %v", put.Header.Revision, got.Err())
		}
	}
}

func main() {
	flag.Parse()
	running, stop := context.WithCancel(context.Background())
	var group sync.WaitGroup
	for i := 0; i < *clients; i++ {
		group.Add(1)
		go func(key string) {
			defer group.Done()
			run(running, key)
		}(fmt.Sprint("balanced/", i))
	}
	_, _ = io.Copy(io.Discard, os.Stdin)
	stop()
	group.Wait()
	mutex.Lock()
	must(json.NewEncoder(os.Stdout).Encode(counts))
}
