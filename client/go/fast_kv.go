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
	kv.client.KV = clientv3.NewKVFromKVClient(kv, kv.client)
	if len(kv.caches) > 0 {
		uncached := clientv3.NewKVFromKVClient(&fastKV{KVClient: kv.KVClient, batcher: kv.batcher}, kv.client)
		kv.client.KV = &cachingKV{kv.client.KV, kv, uncached}
	}
	return kv.client, nil
}

func (kv *fastKV) Range(ctx context.Context, request *etcdserverpb.RangeRequest,
	options ...grpc.CallOption) (*etcdserverpb.RangeResponse, error) {
	if isOrdinary(ctx, request) {
		if response := kv.fromCache(ctx, request); response != nil {
			return response, nil
		}
		if kv.batcher != nil {
			return kv.batcher.read(ctx, request, options)
		}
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

// cachingKV offers a Get without options to the caches before clientv3.KV builds its request, which
// would cost as much as the hit.
type cachingKV struct {
	clientv3.KV
	fast     *fastKV
	uncached clientv3.KV
}

func (kv *cachingKV) Get(ctx context.Context, key string, options ...clientv3.OpOption) (*clientv3.GetResponse, error) {
	if len(options) > 0 {
		return kv.KV.Get(ctx, key, options...)
	}
	if request := (&etcdserverpb.RangeRequest{Key: []byte(key)}); isOrdinary(ctx, request) {
		if response := kv.fast.fromCache(ctx, request); response != nil {
			return (*clientv3.GetResponse)(response), nil
		}
	}
	return kv.uncached.Get(ctx, key)
}
