package coppice

import (
	"context"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
)

// fastKV serves ranges from caches and in batches. It sits between clientv3.KV, which builds the
// requests and translates the errors, and the interceptors, whose cost a hit avoids and a batch shares.
type fastKV struct {
	etcdserverpb.KVClient
	client  *clientv3.Client
	caches  []*Cache
	batcher *batcher // nil without batching
}

// fastKVKey finds the fastKV in a client's context, because programs replace the client's KV.
type fastKVKey struct{}

func newFastClient(session *Session, config clientv3.Config, options []Option) (*clientv3.Client, error) {
	settings, err := settingsOf(options)
	if err != nil {
		return nil, err
	}
	if config.Context == nil {
		config.Context = context.Background()
	}
	kv := new(fastKV)
	config.Context = context.WithValue(config.Context, fastKVKey{}, kv)
	if kv.client, err = clientv3.New(config); err != nil {
		return nil, err
	}
	kv.KVClient = clientv3.RetryKVClient(kv.client)
	if settings.batching {
		kv.batcher = newBatcher(kv.client.Ctx(), kv.KVClient)
	}
	for _, cache := range settings.caches {
		kv.caches = append(kv.caches, startCache(kv.client, session, cache, settings.cacheLimit))
	}
	kv.client.KV = &shortcutKV{clientv3.NewKVFromKVClient(kv, kv.client), kv, callOptionsOf(kv.client)}
	return kv.client, nil
}

func (kv *fastKV) Range(ctx context.Context, request *etcdserverpb.RangeRequest,
	options ...grpc.CallOption) (*etcdserverpb.RangeResponse, error) {
	if !isOrdinary(ctx, request) {
		return kv.KVClient.Range(ctx, request, options...)
	}
	if response := kv.fromCache(ctx, request); response != nil {
		return response, nil
	}
	return kv.fromServer(ctx, request, options)
}

func (kv *fastKV) fromServer(ctx context.Context, request *etcdserverpb.RangeRequest,
	options []grpc.CallOption) (*etcdserverpb.RangeResponse, error) {
	if kv.batcher != nil {
		return kv.batcher.read(ctx, request, options)
	}
	return kv.KVClient.Range(ctx, request, options...)
}

func (kv *fastKV) fromCache(ctx context.Context, request *etcdserverpb.RangeRequest) *etcdserverpb.RangeResponse {
	for _, cache := range kv.caches {
		if response := cache.serve(ctx, request); response != nil {
			return response
		}
	}
	return nil
}

// isOrdinary excludes the reads that must fail, that are historical, or that decide who owns a lock.
func isOrdinary(ctx context.Context, request *etcdserverpb.RangeRequest) bool {
	return len(request.Key) > 0 && hasValidOrder(request) && !isDone(ctx.Done()) && request.Revision == 0 &&
		!decidesOwnership(request)
}

func isDone(done <-chan struct{}) bool {
	select {
	case <-done:
		return true
	default:
		return false
	}
}

// shortcutKV serves a Get without options itself. Building a clientv3.Op would double the cost of a
// hit, and add a sixth to that of a batched read.
type shortcutKV struct {
	clientv3.KV
	fast    *fastKV
	options []grpc.CallOption
}

func (kv *shortcutKV) Get(ctx context.Context, key string, options ...clientv3.OpOption) (*clientv3.GetResponse, error) {
	request := &etcdserverpb.RangeRequest{Key: []byte(key)} // It stays on the stack.
	if len(options) > 0 || !isOrdinary(ctx, request) {
		return kv.KV.Get(ctx, key, options...)
	}
	if response := kv.fast.fromCache(ctx, request); response != nil {
		return (*clientv3.GetResponse)(response), nil
	}
	response, err := kv.fast.fromServer(ctx, &etcdserverpb.RangeRequest{Key: []byte(key)}, kv.options)
	if err != nil { // etcd's client translates it, with a function that it does not export.
		return clientv3.NewKVFromKVClient(&probeKV{err: err}, nil).Get(ctx, key)
	}
	return (*clientv3.GetResponse)(response), nil
}

// probeKV fails a range with its error, and notes the call's options.
type probeKV struct {
	etcdserverpb.KVClient
	err     error
	options []grpc.CallOption
}

func (kv *probeKV) Range(_ context.Context, _ *etcdserverpb.RangeRequest,
	options ...grpc.CallOption) (*etcdserverpb.RangeResponse, error) {
	kv.options = options
	return nil, kv.err
}

// callOptionsOf returns the options that a client derives from its configuration, such as size limits.
func callOptionsOf(client *clientv3.Client) []grpc.CallOption {
	probe := new(probeKV)
	_, _ = clientv3.NewKVFromKVClient(probe, client).Get(context.Background(), "key")
	return probe.options
}
