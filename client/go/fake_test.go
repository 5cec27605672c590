package coppice

import (
	"context"
	"net"
	"sort"
	"strings"
	"sync"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
)

const patience = 30 * time.Second

func eventually(t *testing.T, what string, condition func() bool) {
	t.Helper()
	for began := time.Now(); !condition(); time.Sleep(time.Millisecond) {
		if time.Since(began) > patience {
			t.Fatal("timed out waiting until", what)
		}
	}
}

func receive[T any](t *testing.T, from <-chan T) (value T) {
	t.Helper()
	timeout := time.NewTimer(patience)
	defer timeout.Stop()
	select {
	case value = <-from:
	case <-timeout.C:
		t.Fatal("nothing arrived")
	}
	return value
}

// fakeServer is a small store whose calls and watches a test can delay, fail and break.
type fakeServer struct {
	etcdserverpb.UnimplementedKVServer
	address string

	mutex sync.Mutex
	fakeState
}

type fakeState struct {
	cluster  uint64
	revision int64
	log      []*mvccpb.Event
	// intercept runs before each read, without the mutex. Its error fails the read.
	intercept func(ctx context.Context, reads []*etcdserverpb.RangeRequest, isTxn bool) error

	history, trailerHistory string
	// watchLimit, unless it is 0, is the last revision that watches get, or that a cache's watch starts after.
	watchLimit int64
	// ending is how the open watch ends: with an error, or with a response.
	ending            any
	watches, progress int
}

func startFake(t *testing.T) *fakeServer {
	listener, server := must(net.Listen("tcp", "127.0.0.1:0")), grpc.NewServer()
	fake := &fakeServer{address: listener.Addr().String(), fakeState: fakeState{cluster: 7, revision: 1}}
	etcdserverpb.RegisterKVServer(server, fake)
	etcdserverpb.RegisterWatchServer(server, &fakeWatches{fake: fake})
	go server.Serve(listener)
	t.Cleanup(server.Stop)
	return fake
}

func (f *fakeServer) connect(t *testing.T, session *Session, options ...Option) *clientv3.Client {
	client := must(session.New(clientv3.Config{Endpoints: []string{f.address}}, options...))
	t.Cleanup(func() { client.Close() })
	return client
}

func (f *fakeServer) set(change func()) {
	f.mutex.Lock()
	defer f.mutex.Unlock()
	change()
}

func (f *fakeServer) state() (state fakeState) {
	f.set(func() { state = f.fakeState })
	return state
}

func (f *fakeServer) failReads(err error) {
	f.set(func() {
		f.intercept = func(context.Context, []*etcdserverpb.RangeRequest, bool) error { return err }
	})
}

func (f *fakeServer) header(revision int64) *etcdserverpb.ResponseHeader {
	return &etcdserverpb.ResponseHeader{ClusterId: f.cluster, MemberId: 0xab, RaftTerm: 3, Revision: revision}
}

// write puts keys and values in one revision. An empty value deletes its key.
func (f *fakeServer) write(pairs ...string) int64 {
	f.mutex.Lock()
	defer f.mutex.Unlock()
	f.revision++
	for i := 0; i < len(pairs); i += 2 {
		event := &mvccpb.Event{Kv: &mvccpb.KeyValue{Key: []byte(pairs[i]), Value: []byte(pairs[i+1]), ModRevision: f.revision}}
		if pairs[i+1] == "" {
			event.Type = mvccpb.DELETE
		}
		f.log = append(f.log, event)
	}
	return f.revision
}

func (f *fakeServer) Put(_ context.Context, request *etcdserverpb.PutRequest) (response *etcdserverpb.PutResponse, _ error) {
	revision := f.write(string(request.Key), string(request.Value))
	f.set(func() { response = &etcdserverpb.PutResponse{Header: f.header(revision)} })
	return response, nil
}

func (f *fakeServer) Range(ctx context.Context, request *etcdserverpb.RangeRequest) (*etcdserverpb.RangeResponse, error) {
	response, err := f.read(ctx, []*etcdserverpb.RangeRequest{request}, false)
	if err != nil {
		return nil, err
	}
	response.Responses[0].GetResponseRange().Header = response.Header
	return response.Responses[0].GetResponseRange(), nil
}

func (f *fakeServer) Txn(ctx context.Context, request *etcdserverpb.TxnRequest) (*etcdserverpb.TxnResponse, error) {
	reads, _ := rangesOf(request)
	return f.read(ctx, reads, true)
}

func (f *fakeServer) read(ctx context.Context, reads []*etcdserverpb.RangeRequest, isTxn bool) (*etcdserverpb.TxnResponse, error) {
	if intercept := f.state().intercept; intercept != nil {
		if err := intercept(ctx, reads, isTxn); err != nil {
			return nil, err
		}
	}
	grpc.SetTrailer(ctx, metadata.Pairs(servedByKey, "cd", "coppice-served-consistency", "bounded", "coppice-staleness", "5ms"))
	f.mutex.Lock()
	defer f.mutex.Unlock()
	response := &etcdserverpb.TxnResponse{Header: f.header(f.revision), Succeeded: true}
	for _, read := range reads {
		if strings.HasPrefix(string(read.Key), "denied") {
			return nil, rpctypes.ErrGRPCPermissionDenied
		}
		response.Responses = append(response.Responses,
			&etcdserverpb.ResponseOp{Response: &etcdserverpb.ResponseOp_ResponseRange{ResponseRange: f.find(read)}})
	}
	return response, nil
}

func (f *fakeServer) find(read *etcdserverpb.RangeRequest) *etcdserverpb.RangeResponse {
	last := map[string]*mvccpb.Event{}
	for _, event := range f.log {
		if (keyRange{read.Key, read.RangeEnd}).has(event.Kv.Key) && (read.Revision == 0 || event.Kv.ModRevision <= read.Revision) {
			last[string(event.Kv.Key)] = event
		}
	}
	found := &etcdserverpb.RangeResponse{Header: &etcdserverpb.ResponseHeader{Revision: f.revision}}
	for _, event := range last {
		if event.Type == mvccpb.PUT {
			found.Kvs = append(found.Kvs, event.Kv)
		}
	}
	sort.Slice(found.Kvs, func(i, j int) bool { return string(found.Kvs[i].Key) < string(found.Kvs[j].Key) })
	if found.Count = int64(len(found.Kvs)); read.CountOnly {
		found.Kvs = nil
	} else if read.Limit > 0 && found.Count > read.Limit {
		found.Kvs, found.More = found.Kvs[:read.Limit], true
	}
	return found
}

type fakeWatches struct {
	etcdserverpb.UnimplementedWatchServer
	fake *fakeServer
}

// Watch serves one watch. As at etcd, the header of its events has the store's revision.
func (w *fakeWatches) Watch(stream etcdserverpb.Watch_WatchServer) error {
	request, err := stream.Recv()
	if err != nil {
		return err
	}
	f, create := w.fake, request.GetCreateRequest()
	watch := &fakeWatch{fake: f, stream: stream, keys: keyRange{create.Key, create.RangeEnd}, sent: create.StartRevision - 1}
	f.set(func() {
		created := f.revision
		if md, _ := metadata.FromIncomingContext(stream.Context()); f.watchLimit != 0 && len(md[consistencyKey]) > 0 {
			created = f.watchLimit
		}
		if f.watches++; create.StartRevision == 0 {
			watch.sent = created
		}
		if f.history != "" {
			stream.SetHeader(metadata.Pairs(historyKey, f.history))
		}
		stream.Send(&etcdserverpb.WatchResponse{Header: f.header(created), Created: true})
	})
	go func() {
		for _, err := stream.Recv(); err == nil; _, err = stream.Recv() {
			f.set(func() { f.progress, watch.asked = f.progress+1, true })
		}
	}()
	for ; err == nil && stream.Context().Err() == nil; time.Sleep(time.Millisecond) {
		f.set(func() { err = watch.step() })
	}
	return err
}

type fakeWatch struct {
	fake   *fakeServer
	stream etcdserverpb.Watch_WatchServer
	keys   keyRange
	sent   int64
	asked  bool
}

func (w *fakeWatch) step() error {
	f := w.fake
	ending := f.ending
	f.ending = nil
	switch ending := ending.(type) {
	case *etcdserverpb.WatchResponse:
		w.stream.Send(ending)
		return context.Canceled
	case error:
		if f.trailerHistory != "" {
			w.stream.SetTrailer(metadata.Pairs(historyKey, f.trailerHistory))
		}
		return ending
	}
	reached, response := f.revision, &etcdserverpb.WatchResponse{Header: f.header(f.revision)}
	if f.watchLimit != 0 {
		reached = f.watchLimit
	}
	for _, event := range f.log {
		if event.Kv.ModRevision > w.sent && event.Kv.ModRevision <= reached && w.keys.has(event.Kv.Key) {
			response.Events = append(response.Events, event)
		}
	}
	if w.sent = greater(w.sent, reached); len(response.Events) > 0 {
		w.stream.Send(response)
	}
	if w.asked {
		w.asked = false
		w.stream.Send(&etcdserverpb.WatchResponse{Header: f.header(reached), WatchId: -1})
	}
	return nil
}
