package main

import (
	"fmt"
	"strings"
	"sync"
	"time"
)

const (
	anyRevision   = -1
	violationsMax = 20
	lockPrefix    = "/locks/" // etcd's concurrency package writes these keys, so they are not announced
)

// A write is a put or deletion (digest 0) that applies only if the key's mod revision is `expect`.
type write struct {
	key    string
	digest uint64
	expect int64
}

// An event is what a watcher received. prev is nil if it had no prev_kv.
type event struct {
	change
	prev *version
}

type announcement struct {
	count    int
	revision int64 // of the model, when the write was last announced
}

type leaseLife struct {
	promised time.Time // the lease must last until then
	ended    time.Time // when its key was seen to be deleted
}

// A checker checks a history while it is produced.
//
// One watch of all keys supplies the order of writes (commit). That order is not trusted: each
// event must match a write that a client announced, follow from the key's previous version, and
// agree with the writers' responses. All other responses are compared with the resulting model, as
// soon as it has reached their revision.
//
// Real-time order is checked with the floor, the highest revision in any response so far. A client
// notes it before a request, and passes it in with the response.
//
// Any goroutine may call a checker.
type checker struct {
	mutex      sync.Mutex
	model      *model
	highest    int64
	compacted  int64 // the highest revision that a compaction was requested for
	announced  map[write]announcement
	leases     map[int64]*leaseLife
	waiting    map[int64][]func()
	checked    map[string]int64
	violations []string
}

func newChecker(window int64) *checker {
	return &checker{model: newModel(window), highest: 1, announced: map[write]announcement{},
		leases: map[int64]*leaseLife{}, waiting: map[int64][]func(){}, checked: map[string]int64{}}
}

func (c *checker) locked(f func()) {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	f()
}

// violated needs the mutex.
func (c *checker) violated(format string, args ...any) {
	if len(c.violations) < violationsMax {
		c.violations = append(c.violations, time.Now().UTC().Format("15:04:05.000 ")+fmt.Sprintf(format, args...))
	}
}

func (c *checker) fail(format string, args ...any) { c.locked(func() { c.violated(format, args...) }) }

func (c *checker) count(kind string) { c.locked(func() { c.checked[kind]++ }) }

func (c *checker) floor() (revision int64) {
	c.locked(func() { revision = c.highest })
	return revision
}

func (c *checker) modelRevision() (revision int64) {
	c.locked(func() { revision = c.model.revision })
	return revision
}

// report returns the number of checks of each kind, and the violations.
func (c *checker) report() (checked map[string]int64, violations []string) {
	checked = map[string]int64{}
	c.locked(func() {
		for kind, count := range c.checked {
			checked[kind] = count
		}
		violations = append(violations, c.violations...)
	})
	return checked, violations
}

// between runs a check that needs the model from revision `from` through `through`.
func (c *checker) between(from, through int64, kind string, check func()) {
	run := func() {
		if from < c.model.oldest() {
			c.violated("%s: revision %d is too old to check at revision %d", kind, from, c.model.revision)
			return
		}
		c.checked[kind]++
		check()
	}
	c.locked(func() {
		if through > c.highest {
			c.highest = through
		}
		if through <= c.model.revision {
			run()
		} else {
			c.waiting[through] = append(c.waiting[through], run)
		}
	})
}

// announce must precede the request that carries the writes.
func (c *checker) announce(writes []write) {
	c.locked(func() {
		for _, w := range writes {
			c.announced[w] = announcement{c.announced[w].count + 1, c.model.revision}
		}
	})
}

// consume needs the mutex.
func (c *checker) consume(w write) bool {
	a, found := c.announced[w]
	if a.count--; a.count > 0 {
		c.announced[w] = a
	} else {
		delete(c.announced, w)
	}
	return found
}

// refused reports writes of which the server said that they had no effect.
func (c *checker) refused(node string, writes []write) {
	c.locked(func() {
		for _, w := range writes {
			if !c.consume(w) {
				c.violated("%s refused a write of %s that was applied", node, w.key)
			}
		}
	})
}

// acknowledged reports a successful transaction.
func (c *checker) acknowledged(node string, writes []write, floor, revision int64) {
	c.between(revision, revision, "writes", func() {
		if revision <= floor {
			c.violated("%s gave a write revision %d, but %d was seen before it began", node, revision, floor)
		}
		for _, w := range writes {
			if v := c.model.at(w.key, revision); v.mod != revision || v.digest != w.digest {
				c.violated("lost write: %s acknowledged %s at revision %d, but the history has %+v", node, w.key, revision, v)
			}
		}
	})
}

// commit adds one revision from the watch of all keys.
func (c *checker) commit(changes []change, now time.Time) {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	revision := c.model.revision + 1
	for _, next := range changes {
		if next.mod != revision {
			c.violated("the watch of all keys got revision %d after %d", next.mod, revision-1)
			return
		}
		c.explain(next, c.model.at(next.key, revision-1), now)
	}
	c.model.apply(changes)
	if revision > c.highest {
		c.highest = revision
	}
	for _, check := range c.waiting[revision] {
		check()
	}
	delete(c.waiting, revision)
	if revision%c.model.window == 0 { // writes with an unknown outcome that never appeared
		for w, a := range c.announced {
			if a.revision < c.model.oldest() {
				delete(c.announced, w)
			}
		}
	}
}

// explain requires a cause for a change. It needs the mutex.
func (c *checker) explain(next change, old version, now time.Time) {
	create, oldMod := old.create, old.mod
	if old.count == 0 {
		create, oldMod = next.mod, 0
	}
	if next.count == 0 && old.count == 0 || next.count > 0 && (next.count != old.count+1 || next.create != create) {
		c.violated("%+v cannot follow %+v", next, old)
	}
	switch {
	case c.consume(write{next.key, next.digest, oldMod}), c.consume(write{next.key, next.digest, anyRevision}):
	case next.count == 0 && c.leases[old.lease] != nil:
		c.leases[old.lease].ended = now
	case next.count == 0 && old.lease != 0, strings.HasPrefix(next.key, lockPrefix):
	default:
		c.violated("no client asked for %+v after %+v: it is refused, repeated, or fails its comparison", next, old)
	}
}

// read checks that a response is the key space at its revision, which must be `floor` or later.
func (c *checker) read(kind, node string, s scope, floor, revision int64, got summary) {
	c.between(revision, revision, kind, func() {
		if revision < floor {
			c.violated("%s: stale: %s returned %s at revision %d, but owed %d", kind, node, s.key, revision, floor)
		}
		if want := c.model.summarize(s, revision); got != want {
			c.violated("%s: wrong data: %s returned %+v for %s at revision %d, not %+v", kind, node, got, s.key, revision, want)
		}
	})
}

// leasedRead allows the revision to lag behind the floor, but not the keys.
func (c *checker) leasedRead(node string, s scope, floor, revision int64, got summary) {
	c.read("leased reads", node, s, 0, revision, got)
	if revision < floor {
		c.read("leased reads behind the floor", node, s, floor, floor, got)
	}
}

// watched checks a watch response: it must have exactly the prefix's events after revision `after`.
func (c *checker) watched(node, prefix string, after int64, events []event) {
	through := events[len(events)-1].mod
	c.between(after, through, "watch responses", func() {
		want := c.model.changes(prefix, after, through)
		if len(want) != len(events) {
			c.violated("the watch at %s got %d events in (%d, %d], not %d", node, len(events), after, through, len(want))
			return
		}
		for i, got := range events {
			prev := c.model.at(got.key, got.mod-1)
			if got.change != want[i] {
				c.violated("the watch at %s got %+v instead of %+v", node, got.change, want[i])
			} else if got.prev != nil && *got.prev != prev || got.prev == nil && prev.count > 0 && got.mod > c.compacted {
				c.violated("the watch at %s got prev_kv %+v for %+v, not %+v", node, got.prev, got.change, prev)
			}
		}
	})
}

// compacting must precede the request.
func (c *checker) compacting(revision int64) {
	c.locked(func() {
		if revision > c.compacted {
			c.compacted = revision
		}
	})
}

// reportedCompacted checks a server's claim that a revision is no longer available.
func (c *checker) reportedCompacted(node string, revision int64) {
	c.locked(func() {
		if revision >= c.compacted {
			c.violated("%s says that revision %d is compacted, but only %d was requested", node, revision, c.compacted)
		}
	})
}

// held checks a write that a lock guarded: its owner must have been the oldest contender.
func (c *checker) held(node, owner string, revision int64) {
	c.between(revision, revision, "lock holders", func() {
		var oldest change
		c.model.each(scope{directoryOf(owner), true}, revision, func(contender change) {
			if oldest.key == "" || contender.create < oldest.create {
				oldest = contender
			}
		})
		if oldest.key != owner {
			c.violated("%s held a lock through %s at revision %d, but it belonged to %q", owner, node, revision, oldest.key)
		}
	})
}

// renewed reports an acknowledged grant or keep-alive. `until` is its sending time plus the TTL.
func (c *checker) renewed(lease int64, until time.Time) {
	c.locked(func() {
		if c.leases[lease] == nil {
			c.leases[lease] = &leaseLife{}
		}
		c.leases[lease].promised = until
	})
}

// expired says whether the key of an abandoned lease is gone, and checks that it lasted as promised.
func (c *checker) expired(lease int64) (gone bool) {
	c.locked(func() {
		life := c.leases[lease]
		if gone = !life.ended.IsZero(); gone {
			c.checked["lease expiries"]++
			if life.ended.Before(life.promised) {
				c.violated("lease %x expired %v early", lease, life.promised.Sub(life.ended))
			}
		}
	})
	return gone
}

func (c *checker) forget(lease int64) { c.locked(func() { delete(c.leases, lease) }) }
