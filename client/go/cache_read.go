package coppice

import (
	"context"
	"runtime"
	"strconv"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
)

const (
	hitsPerYield = 16

	lagWaitMin = 10 * time.Millisecond
	lagWaitMax = 250 * time.Millisecond
)

// lag limits how long reads wait for a cache that is below its floor.
//
// If they all went to the server, each list or read of an absent key would raise the floor again,
// and under steady writes the cache would never reach it. So they wait for about one round trip. If
// the watch takes longer, no read waits until it has reached the floor that it had then.
type lag struct {
	target    int64
	until     time.Time
	roundTrip time.Duration // that of the last proof
}

// serve returns nil if a read of the current revision must go to a server.
func (c *Cache) serve(ctx context.Context, request *etcdserverpb.RangeRequest) *etcdserverpb.RangeResponse {
	if !c.keys.covers(keyRange{request.Key, request.RangeEnd}) || isDone(c.closed) {
		return nil
	}
	wanted, allowed := demandOf(ctx, request.Serializable)
	if !allowed {
		return nil
	}
	if wanted.needsLeader { // Only a recent proof shows that there is one.
		wanted.maxStaleness = lesser(wanted.maxStaleness, c.maxAge)
	}
	session := c.session.minimum(ctx)
	if session.revision = 0; !ignoresSession(ctx) {
		session.revision = c.floor.revision.Load()
	}
	response, belowFloor := c.read(ctx, request, wanted, session)
	if belowFloor && c.awaitRevision(ctx, session.revision) {
		response, _ = c.read(ctx, request, wanted, session)
	}
	if response == nil {
		c.misses.Add(1)
	}
	return response
}

// read returns a response, or else whether the cache lacks only the session's revision.
func (c *Cache) read(ctx context.Context, request *etcdserverpb.RangeRequest, wanted demand,
	session minimum) (response *etcdserverpb.RangeResponse, belowFloor bool) {
	reply := new(rangeReply)
	c.mutex.RLock()
	age, meets := c.held.meets(wanted)
	meets = meets && !c.floor.lost.Load() && session.accepts(c.held.header.ClusterId)
	if !meets || c.held.header.Revision < session.revision {
		c.mutex.RUnlock()
		return nil, meets
	}
	copyHeader(&reply.header, &c.held.header)
	reply.response.Kvs, reply.response.Count = c.held.find(request, reply.list[:0])
	atCoppice := c.held.atCoppice
	c.announce()
	c.mutex.RUnlock()

	if response = reply.finish(request, atCoppice); response == nil {
		return nil, false
	}
	// A hit never blocks, so many goroutines that read in a loop would starve the proof once it is due.
	if c.hits.Add(1)%hitsPerYield == 0 && age > c.maxAge/10*7 {
		runtime.Gosched()
	}
	if recorder := recorderOf(ctx); recorder != nil {
		recorder.set(Served{By: strconv.FormatUint(reply.header.MemberId, 16), Consistency: "cache", Staleness: age})
	}
	return response, false
}

// meets accepts a nil snapshot, which meets nothing.
func (s *snapshot) meets(wanted demand) (age time.Duration, meets bool) {
	age = s.age()
	return age, s != nil && age <= wanted.maxStaleness && s.header.Revision >= wanted.minimum.revision &&
		(wanted.minimum.cluster == 0 || wanted.minimum.cluster == s.header.ClusterId)
}

// awaitRevision reports whether the cache has reached a revision in time. It leaves at least half of
// the caller's time for a read at the server.
func (c *Cache) awaitRevision(ctx context.Context, revision int64) bool {
	c.mutex.Lock()
	if c.held != nil && c.held.header.Revision >= c.lag.target && c.held.header.Revision < revision {
		c.lag.target, c.lag.until = revision, time.Now().Add(lesser(lagWaitMin+c.lag.roundTrip, lagWaitMax))
	}
	wait := time.Until(c.lag.until)
	c.mutex.Unlock()
	if deadline, has := ctx.Deadline(); has {
		wait = lesser(wait, time.Until(deadline)/2)
	}
	timeout := time.NewTimer(wait)
	defer timeout.Stop()
	for {
		c.mutex.Lock()
		reached, updated := c.held != nil && c.held.header.Revision >= revision, c.nextUpdate()
		c.mutex.Unlock()
		if reached || wait <= 0 {
			return reached
		}
		select {
		case <-updated:
		case <-timeout.C:
			return false
		case <-ctx.Done():
			return false
		}
	}
}
