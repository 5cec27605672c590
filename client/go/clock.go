package coppice

import (
	"context"
	"math/rand"
	"sync"
	"time"
)

// instant is a time on both of the machine's clocks. The monotonic clock stops while the machine
// sleeps, and the wall clock can be set back, so an instant's age is the greater of their two answers.
type instant struct {
	monotonic time.Time
	wallNs    int64
}

func instantOf(t time.Time) instant { return instant{t, t.UnixNano()} }

func (i instant) age() time.Duration { return i.ageAt(instantOf(time.Now())) }

func (i instant) ageAt(now instant) time.Duration {
	return greater(now.monotonic.Sub(i.monotonic), time.Duration(now.wallNs-i.wallNs))
}

// jitterSource has a seed of its own, because Go 1.19 gives every process the same global sequence.
var jitterSource = struct {
	sync.Mutex
	*rand.Rand
}{Rand: rand.New(rand.NewSource(time.Now().UnixNano()))}

// between returns a random duration, so that the clients of a fleet do not fall into step.
func between(low, high time.Duration) time.Duration {
	jitterSource.Lock()
	defer jitterSource.Unlock()
	return low + time.Duration(jitterSource.Int63n(int64(high-low)+1))
}

// backoff returns a random delay whose range doubles with each failure, from first up to last.
func backoff(failures int, first, last time.Duration) time.Duration {
	for ; failures > 0 && first < last; failures-- {
		first *= 2
	}
	high := lesser(first, last)
	return between(high/2, high)
}

func sleep(ctx context.Context, duration time.Duration) {
	timer := time.NewTimer(duration)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
	}
}
