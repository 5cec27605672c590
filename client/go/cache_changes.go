package coppice

import (
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// Change describes a change of a cache's contents.
type Change struct {
	// Revision is that of the change, or 0 if the cache was emptied.
	Revision int64
	// Events has all of that revision's events under the prefix, without PrevKv.
	Events []*clientv3.Event
	// Reloaded says that any key may have changed, and that there are no events. The cache has listed
	// its prefix or was emptied, or the callback has fallen behind by more bytes than the cache's limit.
	Reloaded bool
}

// subscriber queues the changes for one callback. The cache's mutex protects queue and bytes.
type subscriber struct {
	queue []queuedChange
	bytes int64
	wake  chan struct{}
}

// queuedChange shares its events with the cache. Without events, it is a reload.
type queuedChange struct {
	revision int64
	events   []*mvccpb.Event
	bytes    int64
}

// OnChange passes each later change to a callback, in order, once reads see it. The callback has a
// goroutine of its own, so it can use the client and does not delay the cache. It owns its argument.
// The calls end with stop or with the client, neither of which waits for a call that is under way.
func (c *Cache) OnChange(callback func(Change)) (stop func()) {
	s := &subscriber{wake: make(chan struct{}, 1)}
	c.mutex.Lock()
	c.subscribers[s] = true
	c.mutex.Unlock()
	stop = func() {
		c.mutex.Lock()
		defer c.mutex.Unlock()
		delete(c.subscribers, s)
		s.queue = nil
		signal(s.wake)
	}
	go func() {
		defer stop()
		c.deliver(s, callback)
	}()
	return stop
}

func (c *Cache) deliver(s *subscriber, callback func(Change)) {
	for !isDone(c.closed) {
		c.mutex.Lock()
		subscribed := c.subscribers[s]
		next, found := s.pop()
		if found && c.held != nil {
			c.announce() // The callback's reads must see the change even if they miss the cache.
		}
		c.mutex.Unlock()
		switch {
		case !subscribed:
			return
		case found:
			callback(next.toChange())
		default:
			select {
			case <-s.wake:
			case <-c.closed:
			}
		}
	}
}

// publish needs the mutex for writing.
func (c *Cache) publish(revision int64, events []*mvccpb.Event) {
	change := queuedChange{revision, events, keyOverheadBytes}
	for _, event := range events {
		change.bytes += bytesOf(event.Kv)
	}
	for s := range c.subscribers {
		s.push(change, c.limit)
	}
}

func (s *subscriber) push(change queuedChange, limit int64) {
	if len(s.queue) > 0 && s.bytes+change.bytes > limit {
		s.queue, s.bytes = nil, 0
		change = queuedChange{change.revision, nil, keyOverheadBytes}
	}
	s.queue = append(s.queue, change)
	s.bytes += change.bytes
	signal(s.wake)
}

func (s *subscriber) pop() (first queuedChange, found bool) {
	if len(s.queue) == 0 {
		return first, false
	}
	first, s.queue[0] = s.queue[0], queuedChange{}
	s.queue, s.bytes = s.queue[1:], s.bytes-first.bytes
	return first, true
}

func (q queuedChange) toChange() Change {
	change := Change{Revision: q.revision, Reloaded: len(q.events) == 0}
	for _, event := range q.events {
		kv := copyKeyValue(new(mvccpb.KeyValue), event.Kv, false)
		change.Events = append(change.Events, &clientv3.Event{Type: event.Type, Kv: kv})
	}
	return change
}
