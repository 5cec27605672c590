package coppice

import (
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
)

const (
	pendingProofsMax = 4
	progressRetryMin = 10 * time.Millisecond
	progressRetryMax = time.Second
	stallTimeoutMin  = 3 * time.Second
	stallTimeoutMax  = 30 * time.Second
	// wakeInMax lets a cache notice soon that the machine has slept, which timers do not count.
	wakeInMax = time.Second
)

// proofBound is the part of a cache's maximum age that the read of a proof may be stale.
func proofBound(maxAge time.Duration) time.Duration { return maxAge / 5 }

// proof is the answer to a bounded read of the revision. Unless it has an error, every write that was
// acknowledged before since is at or below its header's revision.
type proof struct {
	since     instant
	roundTrip time.Duration
	header    *etcdserverpb.ResponseHeader
	err       error
}

// prover decides when a cache reads the revision and requests progress, and what that proves. A proof
// holds once the watch has reached its revision. Progress alone proves nothing, because a node that
// is cut off still reports it. The prover does no I/O, and takes the time as an input.
type prover struct {
	maxAge time.Duration

	read      schedule
	reading   bool
	failures  int
	roundTrip time.Duration // That of the last read.
	pending   []proof       // These wait for the watch, and the oldest is first.

	progress  schedule
	requested int64 // The revision that the last new progress request was for.

	revision int64
	moved    instant // When the watch last advanced, or had no proof to reach.
}

// schedule is a point in time, as a delay from an instant.
type schedule struct {
	from  instant
	delay time.Duration
}

func (s schedule) remaining(now instant) time.Duration { return s.delay - s.from.ageAt(now) }

// proverStep has what the follower must do.
type proverStep struct {
	proven          *proof
	readRevision    bool
	requestProgress bool
	stalled         bool
	wakeIn          time.Duration
}

// newProver returns a prover whose first read is due.
func newProver(maxAge time.Duration, now instant) *prover {
	return &prover{maxAge: maxAge, read: schedule{from: now}, moved: now}
}

// interval leaves a fifth of the maximum age for the read and the progress request.
func (p *prover) interval() time.Duration { return between(p.maxAge/2, p.maxAge/5*3) }

// stallTimeout and progressRetry grow with the round trip, so that a fleet adds no load to a slow server.
func (p *prover) stallTimeout() time.Duration {
	return greater(stallTimeoutMin, 2*lesser(p.maxAge, stallTimeoutMax/2)) + 4*p.roundTrip
}

func (p *prover) progressRetry() time.Duration {
	return greater(progressRetryMin, lesser(p.maxAge/20, progressRetryMax/4)) + 2*p.roundTrip
}

func (p *prover) takeAnswer(now instant, answer proof) {
	p.reading, p.roundTrip = false, answer.roundTrip
	if answer.err != nil {
		p.read = schedule{now, backoff(p.failures, retryDelayFirst, lesser(p.interval(), retryDelayLast))}
		p.failures++
		return
	}
	p.failures = 0
	if len(p.pending) == 0 {
		p.moved = now
	} else if len(p.pending) == pendingProofsMax { // The oldest stay, so that a watch that lags still proves some.
		p.pending = p.pending[:pendingProofsMax-1]
	}
	p.pending = append(p.pending, answer)
	p.progress.from = instant{} // A request is due now, even if earlier ones have gone unanswered.
}

// step takes the revision that the watch has reached, and the session's floor.
func (p *prover) step(now instant, revision, floor int64) (next proverStep) {
	if revision != p.revision {
		p.revision, p.moved = revision, now
	}
	for len(p.pending) > 0 && p.pending[0].header.GetRevision() <= revision {
		proven := p.pending[0]
		next.proven, p.pending = &proven, p.pending[1:]
	}
	next.stalled = len(p.pending) > 0 && p.moved.ageAt(now) > p.stallTimeout()
	next.wakeIn = wakeInMax

	if !p.reading && p.read.remaining(now) <= 0 {
		next.readRevision, p.reading, p.read = true, true, schedule{now, p.interval()}
	}
	if !p.reading {
		next.wakeIn = lesser(next.wakeIn, p.read.remaining(now))
	}
	needed := floor
	for _, pending := range p.pending {
		needed = greater(needed, pending.header.GetRevision())
	}
	if needed > revision {
		next.requestProgress = p.isProgressDue(now, needed)
		next.wakeIn = lesser(next.wakeIn, p.progress.remaining(now))
	}
	return next
}

// isProgressDue repeats a request with growing delays, because its answer can be too low or missing.
func (p *prover) isProgressDue(now instant, needed int64) bool {
	switch {
	case p.revision >= p.requested:
		p.requested, p.progress = needed, schedule{now, p.progressRetry()}
	case p.progress.remaining(now) <= 0:
		p.progress = schedule{now, greater(p.progressRetry(), lesser(2*p.progress.delay, progressRetryMax))}
	default:
		return false
	}
	return true
}
