package session

// test/e2e/clients/sessions.py runs these tests, and names the nodes in the environment.

import (
	"context"
	"fmt"
	"os"
	"sync"
	"testing"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

var bounded = metadata.AppendToOutgoingContext(context.Background(),
	"coppice-consistency", "bounded", "coppice-max-staleness", "1h")

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func connect(t *testing.T, node string, options []grpc.DialOption) *clientv3.Client {
	if os.Getenv(node) == "" {
		t.Skip("run test/e2e/clients/sessions.py")
	}
	client := must(clientv3.New(clientv3.Config{Endpoints: []string{os.Getenv(node)}, DialOptions: options}))
	t.Cleanup(func() { client.Close() })
	return client
}

func seesWrite(writer, reader *clientv3.Client, key string) bool {
	must(writer.Put(bounded, key, "value"))
	return must(reader.Get(bounded, key)).Count == 1
}

func TestReadsMissWritesWithoutASession(t *testing.T) {
	writer, reader := connect(t, "CURRENT", nil), connect(t, "LAGGING", nil)
	for i := 0; i < 100; i++ {
		if !seesWrite(writer, reader, fmt.Sprint("go/control/", i)) {
			return
		}
	}
	t.Fatal("the learner does not lag")
}

func TestGoroutinesReadTheirWrites(t *testing.T) {
	options := new(Session).DialOptions()
	writer, reader := connect(t, "CURRENT", options), connect(t, "LAGGING", options)
	var group sync.WaitGroup
	for i := 0; i < 16; i++ {
		group.Add(1)
		go func(i int) {
			defer group.Done()
			for round := 0; round < 3; round++ {
				if key := fmt.Sprint("go/own/", i, "/", round); !seesWrite(writer, reader, key) {
					t.Error("missed", key)
				}
			}
		}(i)
	}
	group.Wait()
}

func TestReadsIncludeWatchedEvents(t *testing.T) {
	options := new(Session).DialOptions()
	watcher, reader := connect(t, "CURRENT", options), connect(t, "LAGGING", options)
	events := watcher.Watch(bounded, "go/watched", clientv3.WithCreatedNotify())
	<-events
	must(connect(t, "CURRENT", nil).Put(bounded, "go/watched", "value"))
	<-events
	if must(reader.Get(bounded, "go/watched")).Count != 1 {
		t.Fatal("the read is older than the event")
	}
}

// rangeStreamResponse stands in for the message of GetStream, which this client version lacks.
type rangeStreamResponse struct {
	Part *etcdserverpb.RangeResponse `protobuf:"bytes,1,opt,name=range_response,proto3"`
}

func (r *rangeStreamResponse) GetRangeResponse() *etcdserverpb.RangeResponse { return r.Part }
func (r *rangeStreamResponse) Reset()                                        { r.Part = nil }
func (r *rangeStreamResponse) String() string                                { return r.Part.String() }
func (r *rangeStreamResponse) ProtoMessage()                                 {}

// countStreamed reads a key as GetStream does.
func countStreamed(client *clientv3.Client, key string) int64 {
	stream := must(client.ActiveConnection().NewStream(bounded,
		&grpc.StreamDesc{ServerStreams: true}, "/etcdserverpb.KV/RangeStream"))
	must(0, stream.SendMsg(&etcdserverpb.RangeRequest{Key: []byte(key)}))
	response := new(rangeStreamResponse)
	for response.Part.GetHeader() == nil {
		must(0, stream.RecvMsg(response))
	}
	return response.Part.Count
}

func TestStreamedRangesAreMonotonic(t *testing.T) {
	options := new(Session).DialOptions()
	current, lagging := connect(t, "CURRENT", options), connect(t, "LAGGING", options)
	must(connect(t, "CURRENT", nil).Put(bounded, "go/streamed", "value"))
	if countStreamed(current, "go/streamed") != 1 || countStreamed(lagging, "go/streamed") != 1 {
		t.Fatal("a streamed range misses the key")
	}
}

func TestABoundedReadNeedsABound(t *testing.T) {
	client := connect(t, "CURRENT", new(Session).DialOptions())
	must(client.Get(bounded, "key"))
	for _, key := range []string{"coppice-consistency", "coppice_consistency"} {
		ctx := metadata.AppendToOutgoingContext(context.Background(), key, "serializable, bounded")
		if _, err := client.Get(ctx, "key"); status.Code(err) != codes.InvalidArgument {
			t.Error("Get: expected InvalidArgument, got", err)
		}
		_, err := client.ActiveConnection().NewStream(ctx,
			&grpc.StreamDesc{ServerStreams: true}, "/etcdserverpb.KV/RangeStream")
		if status.Code(err) != codes.InvalidArgument {
			t.Error("GetStream: expected InvalidArgument, got", err)
		}
	}
}

func TestAnotherClusterRefusesTheSession(t *testing.T) {
	options := new(Session).DialOptions()
	must(connect(t, "CURRENT", options).Get(bounded, "key"))
	if _, err := connect(t, "FOREIGN", options).Get(bounded, "key"); status.Code(err) != codes.FailedPrecondition {
		t.Fatal("expected FailedPrecondition, got", err)
	}
}
