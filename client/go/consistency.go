// Package coppice adds Coppice's read consistencies and sessions to etcd's Go client.
//
//	client, err := coppice.New(clientv3.Config{Endpoints: endpoints})
//	response, err := client.Get(coppice.Bounded(ctx, 500*time.Millisecond), "colour")
//
// A context chooses the consistency of the reads and watches that use it, and replaces the choice
// of its parent. Without a choice, the listener's default applies. etcd serves all four
// consistencies as linearizable, except for Serializable together with clientv3.WithSerializable.
package coppice

import (
	"context"
	"fmt"
	"strings"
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
	return choose(ctx, consistencyKey, "linearizable")
}

// Leased returns a context whose reads see the same keys and values as linearizable ones. Under a
// prefix that is marked for read leases, they need no round trip to the leader.
func Leased(ctx context.Context) context.Context {
	return choose(ctx, consistencyKey, "leased")
}

// Bounded returns a context whose reads see every write acknowledged more than maxStaleness before
// they began. A bound of zero allows no staleness, and Coppice refuses a negative one.
func Bounded(ctx context.Context, maxStaleness time.Duration) context.Context {
	return choose(ctx, consistencyKey, "bounded", maxStalenessKey, fmt.Sprintf("%dus", maxStaleness.Microseconds()))
}

// Serializable returns a context whose reads accept data of any age that satisfies the session.
func Serializable(ctx context.Context) context.Context {
	return choose(ctx, consistencyKey, "serializable")
}

// choose removes an earlier choice, because a server applies the strictest of repeated values.
func choose(ctx context.Context, pairs ...string) context.Context {
	kept, _ := metadata.FromOutgoingContext(ctx) // a copy
	for _, key := range []string{consistencyKey, maxStalenessKey} {
		delete(kept, key)
		delete(kept, underscored(key))
	}
	return metadata.NewOutgoingContext(ctx, metadata.Join(kept, metadata.Pairs(pairs...)))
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
