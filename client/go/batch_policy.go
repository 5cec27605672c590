package coppice

import (
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

const (
	batchReadsMax = 128 // the servers' default for --max-txn-ops
	batchBytes    = 256 << 10

	batchedKeyBytesMax   = 1 << 10
	batchedValueBytesMax = 32 << 10
	excludedKeysMax      = 1024

	pauseAfterFailure = 100 * time.Millisecond
	ceilingLifetime   = time.Minute
)

// batchPolicy decides which reads are batched and how many, from the results of earlier reads.
// The zero value is ready to use. It is not safe for concurrent use.
type batchPolicy struct {
	// excluded has the keys that were last denied or large, and so would harm the rest of a batch.
	excluded map[string]bool
	// meanBytes is a moving average of the values of the other keys.
	meanBytes int
	// ceiling is a number of reads that a server is assumed to accept, or 0.
	ceiling      int
	ceilingUntil time.Time
	// pausedUntil is zero unless a batch has failed recently.
	pausedUntil time.Time
}

func (p *batchPolicy) admits(key []byte) bool {
	if p.ceiling != 0 || !p.pausedUntil.IsZero() {
		p.expire(time.Now())
	}
	return p.pausedUntil.IsZero() && len(key) <= batchedKeyBytesMax && !p.excluded[string(key)] && p.size() > 1
}

func (p *batchPolicy) expire(now time.Time) {
	if now.After(p.pausedUntil) {
		p.pausedUntil = time.Time{}
	}
	if now.After(p.ceilingUntil) {
		p.ceiling = 0
	}
}

// size returns the number of reads in a full batch.
func (p *batchPolicy) size() int {
	size := batchReadsMax
	if p.ceiling != 0 {
		size = p.ceiling
	}
	if size*p.meanBytes > batchBytes {
		return batchBytes / p.meanBytes
	}
	return size
}

func (p *batchPolicy) noteRead(key []byte, response *etcdserverpb.RangeResponse, err error) {
	if err != nil {
		if status.Code(err) == codes.PermissionDenied {
			p.exclude(key)
		}
		return
	}
	bytes := 0
	for _, kv := range response.GetKvs() {
		bytes += len(kv.Value)
	}
	excluded := p.excluded[string(key)]
	if !excluded {
		p.meanBytes += (bytes - p.meanBytes) / 16
	}
	if bytes > batchedValueBytesMax {
		p.exclude(key)
	} else if excluded {
		delete(p.excluded, string(key))
	}
}

func (p *batchPolicy) exclude(key []byte) {
	if len(key) > batchedKeyBytesMax || p.excluded[string(key)] {
		return
	}
	if p.excluded == nil || len(p.excluded) >= excludedKeysMax {
		p.excluded = map[string]bool{}
	}
	p.excluded[string(key)] = true
}

// noteFailure backs off, because the reads of a failed batch are sent twice.
func (p *batchPolicy) noteFailure(reads int, err error, now time.Time) {
	if rpctypes.Error(err) != rpctypes.ErrTooManyOps {
		p.pausedUntil = now.Add(pauseAfterFailure)
		return
	}
	ceiling := batchReadsMax
	for ceiling >= reads {
		ceiling /= 2
	}
	if p.ceiling == 0 || ceiling < p.ceiling {
		p.ceiling, p.ceilingUntil = ceiling, now.Add(ceilingLifetime)
	}
}
