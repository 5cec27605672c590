// Reports what the watches of etcd's Go client deliver, for test/e2e/clients/watch_ends.py.
// Arguments: HOST:PORT [USER PASSWORD]. Each line of input, "PREFIX REVISION", opens a watch with
// prev_kv. All watches share one stream, which is not read between the lines "pause" and "resume".
package main

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
)

var paused sync.Mutex

// The client reads ahead without limit, so only a stream below it can pause.
type pausingStream struct{ grpc.ClientStream }

func (s pausingStream) RecvMsg(message any) error {
	err := s.ClientStream.RecvMsg(message)
	paused.Lock()
	defer paused.Unlock()
	return err
}

func openStream(ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string,
	open grpc.Streamer, options ...grpc.CallOption) (grpc.ClientStream, error) {
	stream, err := open(ctx, desc, conn, method, options...)
	return pausingStream{stream}, err
}

func watch(client *clientv3.Client, prefix string, revision int64) {
	for response := range client.Watch(context.Background(), prefix, clientv3.WithPrefix(),
		clientv3.WithRev(revision), clientv3.WithPrevKV(), clientv3.WithCreatedNotify()) {
		switch {
		case response.CompactRevision != 0:
			fmt.Println(prefix, "compacted", response.CompactRevision)
			return
		case response.Err() != nil:
			fmt.Println(prefix, "error", response.Err())
			return
		case response.Created:
			fmt.Println(prefix, "created")
		}
		for _, event := range response.Events {
			fmt.Println(prefix, "event", event.Kv.ModRevision)
		}
	}
	fmt.Println(prefix, "closed")
}

func main() {
	config := clientv3.Config{Endpoints: []string{os.Args[1]}, DialTimeout: 30 * time.Second,
		DialOptions: []grpc.DialOption{grpc.WithChainStreamInterceptor(openStream)}}
	if len(os.Args) > 2 {
		config.Username, config.Password = os.Args[2], os.Args[3]
	}
	client, err := clientv3.New(config)
	if err != nil {
		panic(err)
	}
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		switch line := input.Text(); line {
		case "pause":
			paused.Lock()
			fmt.Println("paused")
		case "resume":
			paused.Unlock()
		default:
			var prefix string
			var revision int64
			if _, err := fmt.Sscan(line, &prefix, &revision); err != nil {
				panic(err)
			}
			go watch(client, prefix, revision)
		}
	}
}
