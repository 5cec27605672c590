package coppice

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// ErrCacheLimit is in the error of a cache whose prefix does not fit within its limit.
var ErrCacheLimit = errors.New("the keys exceed the cache's limit")

var errClientClosed = errors.New("the client is closed")

// Cache holds the keys of one prefix at one revision. It follows them with a watch, and keeps proving
// on the client's clock how stale they are at most.
//
// It serves the client's gets, lists and counts that lie within the prefix, at the current revision:
// a bounded read if the last proof meets the bound, and a serializable read at any age. A listener's
// default does not count as a choice. All other reads, and those that decide who owns a lock, go to
// a server.
//
// A cached read never misses a write under the prefix that its session has made, read or watched.
// It can be older than the session's reads of other keys, such as that of a lock.
//
// A cache ends with its client. Goroutines can share it.
type Cache struct {
	cacheSettings
	keys    keyRange
	limit   int64
	session *Session
	floor   *floor
	closed  <-chan struct{}

	hits, misses, lists atomic.Uint64

	// mutex protects the rest. Only the follower changes held and err, so it reads them without.
	mutex       sync.RWMutex
	held        *snapshot // It is nil while the cache is empty.
	err         error
	updated     chan struct{} // If it is not nil, it is closed when held or err changes.
	lag         lag
	subscribers map[*subscriber]bool
}

// snapshot is the state of a prefix at the revision in its header.
type snapshot struct {
	contents
	header etcdserverpb.ResponseHeader
	// atCoppice says that the server named its history, which etcd never does.
	atCoppice bool
	// changed is the revision of the last event, or else of the list.
	changed int64
	// announced is the last value of changed that the session has been advanced to.
	announced atomic.Int64
	// proven is a time such that the contents have every write that was acknowledged before it.
	// It is zero until the first proof.
	proven instant
}

// age accepts a nil snapshot.
func (s *snapshot) age() time.Duration {
	if s == nil || s.proven.monotonic.IsZero() {
		return UnknownStaleness
	}
	return s.proven.age()
}

// CacheStats describes a cache.
type CacheStats struct {
	// Hits and Misses count the bounded and serializable reads within the prefix that were served from
	// memory, and that were not. Lists counts the completed lists of the prefix.
	Hits, Misses, Lists uint64
	// Age is the proven staleness, or UnknownStaleness if there is no proof.
	Age time.Duration
	// Bytes is the size of the keys and values, and 128 more for each key.
	Bytes int64
	// Err is why the cache is empty or cannot renew its proof. It is nil once the cache has recovered.
	Err error
}

// CacheOf returns the cache that WithCache gave a client for exactly this prefix, or nil.
func CacheOf(client *clientv3.Client, prefix string) *Cache {
	if kv, _ := client.Ctx().Value(fastKVKey{}).(*fastKV); kv != nil && kv.client.Ctx() == client.Ctx() {
		for _, cache := range kv.caches {
			if cache.prefix == prefix {
				return cache
			}
		}
	}
	return nil
}

func startCache(client *clientv3.Client, session *Session, settings cacheSettings, limit int64) *Cache {
	keys := prefixRange(settings.prefix)
	c := &Cache{cacheSettings: settings, keys: keys, limit: limit, session: session, floor: session.addFloor(keys),
		closed: client.Ctx().Done(), subscribers: map[*subscriber]bool{}}
	f := &follower{cache: c, kv: clientv3.RetryKVClient(client), openTimeout: openTimeoutFirst,
		watch: etcdserverpb.NewWatchClient(client.ActiveConnection())}
	go func() {
		f.run(context.WithValue(client.Ctx(), cacheCallKey{}, true))
		session.removeFloor(c.floor)
		c.empty(errClientClosed)
	}()
	return c
}

// Wait returns nil once the cache is loaded and has a proof. It fails at once if the prefix exceeds the
// limit, the user may not read it, or the client is closed. The cache keeps trying in the first two cases.
func (c *Cache) Wait(ctx context.Context) error {
	for {
		c.mutex.Lock()
		loaded, err, updated := c.held.age() != UnknownStaleness, c.err, c.nextUpdate()
		c.mutex.Unlock()
		switch {
		case isDone(c.closed):
			return c.describe(errClientClosed)
		case loaded:
			return nil
		case errors.Is(err, ErrCacheLimit) || isDenied(errors.Unwrap(err)):
			return err
		}
		select {
		case <-updated:
		case <-ctx.Done():
			if err != nil {
				return fmt.Errorf("%w; %v", ctx.Err(), err)
			}
			return ctx.Err()
		}
	}
}

// Stats returns the cache's counters and current state.
func (c *Cache) Stats() CacheStats {
	c.mutex.RLock()
	defer c.mutex.RUnlock()
	stats := CacheStats{Hits: c.hits.Load(), Misses: c.misses.Load(), Lists: c.lists.Load(),
		Age: c.held.age(), Err: c.err}
	if c.held != nil {
		stats.Bytes = c.held.bytes
	}
	return stats
}

func (c *Cache) describe(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("coppice: the cache of %q: %w", c.prefix, err)
}

func (c *Cache) overLimit() error { return fmt.Errorf("%w of %d bytes", ErrCacheLimit, c.limit) }

// nextUpdate needs the mutex for writing.
func (c *Cache) nextUpdate() <-chan struct{} {
	if c.updated == nil {
		c.updated = make(chan struct{})
	}
	return c.updated
}

func (c *Cache) update(change func()) {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	change()
	if c.held != nil {
		c.floor.held.Store(c.held.header.Revision)
	}
	if c.updated != nil {
		close(c.updated)
		c.updated = nil
	}
}

func (c *Cache) load(listed *snapshot) {
	c.update(func() {
		c.lists.Add(1)
		c.held, c.err, c.lag.target = listed, nil, 0
		c.publish(listed.changed, nil)
	})
}

func (c *Cache) empty(cause error) {
	c.update(func() { c.discard(cause) })
}

// discard needs the mutex for writing.
func (c *Cache) discard(cause error) {
	c.err = c.describe(cause)
	c.floor.held.Store(0)
	c.floor.lost.Store(false)
	if c.held != nil {
		c.held = nil
		c.publish(0, nil)
	}
}

func (c *Cache) report(err error) {
	c.update(func() { c.err = c.describe(err) })
}

func (c *Cache) prove(proven instant, roundTrip time.Duration) {
	c.update(func() { c.held.proven, c.lag.roundTrip, c.err = proven, roundTrip, nil })
}

// apply takes a response of the watch, which has whole revisions or reports progress. The header of
// events is ignored, because at etcd it can be ahead of a watch that is catching up.
func (c *Cache) apply(response *etcdserverpb.WatchResponse) (err error) {
	c.update(func() {
		reached := c.held.header.Revision
		if len(response.Events) == 0 {
			reached = greater(reached, response.Header.GetRevision())
		}
		for rest := response.Events; len(rest) > 0; {
			var events []*mvccpb.Event
			events, rest = cutRevision(rest)
			if err = c.applyRevision(events); err != nil {
				c.discard(err)
				return
			}
		}
		copyHeader(&c.held.header, response.Header)
		c.held.header.Revision = greater(reached, c.held.changed)
	})
	return err
}

func (c *Cache) applyRevision(events []*mvccpb.Event) error {
	revision := events[0].Kv.ModRevision
	if revision <= c.held.changed { // It may be below the header: progress of old etcd releases overtakes events.
		return nil
	}
	for _, event := range events {
		c.held.apply(event)
	}
	if c.held.bytes > c.limit {
		return c.overLimit()
	}
	c.held.changed = revision
	c.publish(revision, events)
	return nil
}

func cutRevision(events []*mvccpb.Event) (first, rest []*mvccpb.Event) {
	n := 1
	for n < len(events) && events[n].Kv.ModRevision == events[0].Kv.ModRevision {
		n++
	}
	return events[:n], events[n:]
}

// announce advances the session, and the floors of the caches that overlap this one, to the last
// change. The program is about to see that change. announce needs the mutex.
func (c *Cache) announce() {
	if held := c.held; held.announced.Load() != held.changed {
		header := &etcdserverpb.ResponseHeader{ClusterId: held.header.ClusterId, Revision: held.changed}
		c.session.observe(header).raise(c.keys, held.changed)
		held.announced.Store(held.changed)
	}
}

func greater[T ~int64](a, b T) T {
	if a > b {
		return a
	}
	return b
}

func lesser[T ~int64](a, b T) T {
	if a < b {
		return a
	}
	return b
}
