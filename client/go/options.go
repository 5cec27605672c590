package coppice

import (
	"fmt"
	"time"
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
