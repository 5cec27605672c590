// Command bulk has many etcd clients put large values at once, and prints its counts as JSON. Each
// client has a connection of its own. Every tenth also makes small calls until its puts are done.
package main

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"net"
	"os"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
)

var (
	endpoint = flag.String("endpoint", "", "host:port")
	clients  = flag.Int("clients", 1000, "number of clients")
	puts     = flag.Int("puts", 1, "concurrent puts of each client")
	size     = flag.Int("size", 1_000_000, "bytes of a value")
	rate     = flag.Int("rate", 0, "bytes that a client sends per second; 0 is unlimited")
	ca       = flag.String("cacert", "", "use TLS with this CA")
	cert     = flag.String("cert", "", "the client certificate")
	key      = flag.String("key", "", "its key")

	mutex  sync.Mutex
	counts = map[string]int{}
)

func count(name string, call func() (any, error)) {
	began := time.Now()
	_, err := call()
	took := int(time.Since(began).Milliseconds())
	mutex.Lock()
	defer mutex.Unlock()
	if slowest := name + " max ms"; took > counts[slowest] {
		counts[slowest] = took
	}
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
	if *rate > 0 {
		time.Sleep(time.Duration(len(data)) * time.Second / time.Duration(*rate))
	}
	return c.Conn.Write(data)
}

// encodedPut lets all calls share one buffer, or this program would need gigabytes.
type encodedPut struct {
	*pb.PutRequest
	bytes []byte
}

func (p encodedPut) Name() string                { return "proto" }
func (p encodedPut) Marshal(any) ([]byte, error) { return p.bytes, nil }
func (p encodedPut) Unmarshal([]byte, any) error { return nil }

func connect(ctx context.Context) *clientv3.Client {
	dial := func(context.Context, string) (net.Conn, error) {
		conn, err := net.Dial("tcp", *endpoint)
		return slowConn{conn}, err
	}
	config := clientv3.Config{Endpoints: []string{*endpoint}, Logger: zap.NewNop(),
		DialKeepAliveTime: 10 * time.Second, DialKeepAliveTimeout: 20 * time.Second,
		DialOptions: []grpc.DialOption{grpc.WithContextDialer(dial)}}
	var err error
	if *ca != "" {
		config.TLS, err = transport.TLSInfo{TrustedCAFile: *ca, CertFile: *cert, KeyFile: *key}.ClientConfig()
		must(err)
	}
	client, err := clientv3.New(config)
	must(err)
	_, err = client.Get(ctx, "small", clientv3.WithSerializable())
	must(err)
	return client
}

func run(ctx context.Context, client *clientv3.Client, put encodedPut, lease clientv3.LeaseID) {
	done := make(chan bool, *puts)
	for i := 0; i < *puts; i++ {
		go func() {
			count("large put", func() (any, error) {
				return clientv3.RetryKVClient(client).Put(ctx, put.PutRequest, grpc.ForceCodec(put))
			})
			done <- true
		}()
	}
	for time.Sleep(time.Second); len(done) < *puts; time.Sleep(time.Second) {
		if lease == clientv3.NoLease {
			continue
		}
		count("keep-alive", func() (any, error) { return client.KeepAliveOnce(ctx, lease) })
		count("small put", func() (any, error) { return client.Put(ctx, "small", string(make([]byte, 2000))) })
		count("get", func() (any, error) { return client.Get(ctx, "small") })
	}
}

func main() {
	flag.Parse()
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Minute)
	defer cancel()
	request := &pb.PutRequest{Key: []byte("k"), Value: make([]byte, *size)}
	bytes, err := request.Marshal()
	must(err)
	crowd := make([]*clientv3.Client, *clients)
	for i := range crowd {
		crowd[i] = connect(ctx)
	}
	granted, err := crowd[0].Grant(ctx, 60)
	must(err)
	var running sync.WaitGroup
	for i, client := range crowd {
		lease := clientv3.NoLease
		if i%10 == 0 {
			lease = granted.ID
		}
		running.Add(1)
		go func(client *clientv3.Client) {
			defer running.Done()
			run(ctx, client, encodedPut{request, bytes}, lease)
		}(client)
	}
	running.Wait()
	must(json.NewEncoder(os.Stdout).Encode(counts))
}
