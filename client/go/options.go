package coppice

import (
	"context"
	"fmt"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
)

// Option is an option of New and Session.New. Options apply to Get and Do of the client's KV, also
// through wrappers such as namespace.NewKV(client.KV, ...). They do not apply to transactions, to
// GetStream, or to a KV from clientv3.NewKV.
type Option func(*settings)

type settings struct {
	batching   bool
	caches     []cacheSettings
	cacheLimit int64
}

type cacheSettings struct {
	prefix string
	maxAge time.Duration
}

const defaultCacheLimit = 64 << 20

// WithBatching sends concurrent reads of single keys as one read-only transaction, if they have the
// same metadata and serializable field. A lone read leaves at once and unchanged.
//
// Each caller gets the response, error and record that it would get alone. But at a listener with
// the option prefix, one key outside the prefixes makes its whole batch linearizable. The client's
// gRPC interceptors see a batch as one call, whose context has the callers' metadata and none of
// their other values.
func WithBatching() Option {
	return func(s *settings) { s.batching = true }
}

// WithCache keeps the keys under a prefix in memory, and serves bounded and serializable reads from
// there. A healthy cache keeps its proven staleness below maxAge. See Cache.
func WithCache(prefix string, maxAge time.Duration) Option {
	return func(s *settings) { s.caches = append(s.caches, cacheSettings{prefix, maxAge}) }
}

// WithCacheLimit limits the bytes of each cache; the default is 64 MiB. While a cache lists its
// prefix again, it also holds its old contents.
func WithCacheLimit(bytes int64) Option {
	return func(s *settings) { s.cacheLimit = bytes }
}

func settingsOf(options []Option) (settings, error) {
	s := settings{cacheLimit: defaultCacheLimit}
	for _, option := range options {
		option(&s)
	}
	if s.cacheLimit <= 0 {
		return s, fmt.Errorf("coppice: the cache limit must be positive, but is %d", s.cacheLimit)
	}
	prefixes := map[string]bool{}
	for _, cache := range s.caches {
		if cache.maxAge < time.Millisecond {
			return s, fmt.Errorf("coppice: the cache of %q needs a maximum age of at least 1ms, but has %v",
				cache.prefix, cache.maxAge)
		}
		if prefixes[cache.prefix] {
			return s, fmt.Errorf("coppice: the prefix %q has two caches", cache.prefix)
		}
		prefixes[cache.prefix] = true
	}
	return s, nil
}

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
	return kv.client, nil
}

func (kv *fastKV) Range(ctx context.Context, request *etcdserverpb.RangeRequest,
	options ...grpc.CallOption) (*etcdserverpb.RangeResponse, error) {
	if len(request.Key) == 0 || request.Revision != 0 || !hasValidOrder(request) || decidesOwnership(request) ||
		isDone(ctx.Done()) {
		return kv.KVClient.Range(ctx, request, options...)
	}
	for _, cache := range kv.caches {
		if response := cache.serve(ctx, request); response != nil {
			return response, nil
		}
	}
	if kv.batcher != nil {
		return kv.batcher.read(ctx, request, options)
	}
	return kv.KVClient.Range(ctx, request, options...)
}

func isDone(done <-chan struct{}) bool {
	select {
	case <-done:
		return true
	default:
		return false
	}
}
