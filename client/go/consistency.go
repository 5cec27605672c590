// Package coppice adds Coppice's read consistencies and sessions to etcd's Go client.
//
//	client, err := coppice.New(clientv3.Config{Endpoints: endpoints})
//	response, err := client.Get(coppice.Bounded(ctx, 500*time.Millisecond), "colour")
//
// A context chooses the consistency of the reads and watches that use it, and replaces the choice
// of its parent. Without a choice, the listener's default applies. etcd serves all four
// consistencies as linearizable, except for Serializable together with clientv3.WithSerializable.
//
// The options WithBatching and WithCache make reads cheaper, and change neither the calls nor the
// consistencies.
package coppice

import (
	"context"
	"strconv"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

const (
	consistencyKey  = "coppice-consistency"
	maxStalenessKey = "coppice-max-staleness"
	minRevisionKey  = "coppice-min-revision"
)

// Linearizable returns a context whose reads see every write acknowledged before they began.
func Linearizable(ctx context.Context) context.Context {
	return &choice{Context: ctx, consistency: "linearizable"}
}

// Leased returns a context whose reads see the same keys and values as linearizable ones. Under a
// prefix that is marked for read leases, they need no round trip to the leader.
func Leased(ctx context.Context) context.Context {
	return &choice{Context: ctx, consistency: "leased"}
}

// Bounded returns a context whose reads see every write acknowledged more than maxStaleness before
// they began. A bound of zero allows no staleness, and Coppice refuses a negative one.
func Bounded(ctx context.Context, maxStaleness time.Duration) context.Context {
	return &choice{Context: ctx, consistency: "bounded", maxStaleness: maxStaleness}
}

// Serializable returns a context whose reads accept data of any age that satisfies the session.
func Serializable(ctx context.Context) context.Context {
	return &choice{Context: ctx, consistency: "serializable", maxStaleness: UnknownStaleness}
}

// choice is a context with a consistency. It builds its metadata on first use, which a read from a
// cache avoids.
type choice struct {
	context.Context
	consistency  string
	maxStaleness time.Duration

	once         sync.Once
	withMetadata context.Context
}

func (c *choice) Value(key any) any {
	switch key.(type) {
	case withoutSessionKey, recorderKey:
		return c.Context.Value(key)
	}
	c.once.Do(c.addMetadata)
	return c.withMetadata.Value(key)
}

// addMetadata removes an earlier choice, because a server applies the strictest of repeated values.
func (c *choice) addMetadata() {
	md, found := metadata.FromOutgoingContext(c.Context) // a copy
	if !found {
		md = metadata.MD{}
	}
	for _, key := range []string{consistencyKey, maxStalenessKey} {
		delete(md, key)
		delete(md, underscored(key))
	}
	md[consistencyKey] = []string{c.consistency}
	if c.consistency == "bounded" {
		md[maxStalenessKey] = []string{strconv.FormatInt(c.maxStaleness.Microseconds(), 10) + "us"}
	}
	c.withMetadata = metadata.NewOutgoingContext(c.Context, md)
}

func underscored(key string) string { return strings.ReplaceAll(key, "-", "_") }

// values returns the list that a server reads from both spellings of a key.
func values(md metadata.MD, key string) []string {
	list := strings.Join(md[key], ",") + "," + strings.Join(md[underscored(key)], ",")
	return strings.FieldsFunc(list, func(r rune) bool { return r == ',' || r == ' ' || r == '\t' })
}

func asksForLease(md metadata.MD) bool {
	for _, key := range [...]string{consistencyKey, "coppice_consistency"} {
		for _, list := range md[key] {
			if strings.Contains(list, "leased") {
				return true
			}
		}
	}
	return false
}

// checkChoice reports whether the context asks for more than serializable reads. It refuses
// handwritten metadata that says bounded without a bound: beside the session's minimum revision, a
// server would accept that and serve data of any age.
func checkChoice(ctx context.Context) (strict bool, err error) {
	md, _ := metadata.FromOutgoingContext(ctx)
	for _, consistency := range values(md, consistencyKey) {
		if consistency == "bounded" && len(values(md, maxStalenessKey)) == 0 {
			return false, status.Error(codes.InvalidArgument,
				"coppice: a bounded read needs a maximum staleness; use coppice.Bounded")
		}
		strict = strict || consistency != "serializable"
	}
	return strict, nil
}
