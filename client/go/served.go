package coppice

import (
	"context"
	"math"
	"strconv"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/metadata"
)

// servedByKey is a trailer that Coppice always sends to this package, and etcd never.
const servedByKey = "coppice-served-by"

// UnknownStaleness stands for a staleness that the server did not report. It exceeds every bound.
const UnknownStaleness time.Duration = math.MaxInt64

// Served describes how a read was served.
type Served struct {
	// By is the hexadecimal ID of the node that had the data.
	By string
	// Consistency is "linearizable", "leased", "bounded", "serializable" or "cache". It is empty if
	// the server did not say, as for etcd and for GetStream.
	Consistency string
	// Staleness is an upper bound on the data's age. It includes the time spent serving the read.
	Staleness time.Duration
}

type recorderKey struct{}

type recorder struct {
	parent *recorder
	mutex  sync.Mutex
	last   Served
}

// Record returns a context, and a function that describes the last successful range or read-only
// transaction that used it or a context derived from it. Until then, By is empty. The client must
// come from this package. Goroutines can share both results.
func Record(ctx context.Context) (context.Context, func() Served) {
	r := &recorder{last: Served{Staleness: UnknownStaleness}}
	r.parent = recorderOf(ctx)
	return context.WithValue(ctx, recorderKey{}, r), func() Served {
		r.mutex.Lock()
		defer r.mutex.Unlock()
		return r.last
	}
}

func record(ctx context.Context, header *etcdserverpb.ResponseHeader, trailer metadata.MD) {
	if r := recorderOf(ctx); r != nil {
		r.set(parseServed(header, trailer))
	}
}

// recorderOf returns nil if the context does not record.
func recorderOf(ctx context.Context) *recorder {
	r, _ := ctx.Value(recorderKey{}).(*recorder)
	return r
}

func (r *recorder) set(served Served) {
	for ; r != nil; r = r.parent {
		r.mutex.Lock()
		r.last = served
		r.mutex.Unlock()
	}
}

func parseServed(header *etcdserverpb.ResponseHeader, trailer metadata.MD) Served {
	served := Served{By: strconv.FormatUint(header.GetMemberId(), 16), Staleness: UnknownStaleness}
	for _, by := range trailer[servedByKey] {
		served.By = by
	}
	for _, consistency := range trailer["coppice-served-consistency"] {
		served.Consistency = consistency
	}
	for _, text := range trailer["coppice-staleness"] {
		if staleness, err := time.ParseDuration(text); err == nil {
			served.Staleness = staleness
		}
	}
	return served
}
