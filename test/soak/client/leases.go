package main

import (
	"context"
	"fmt"
	"math/rand"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	lastingTTL    = 30 * 24 * 3600 // at least; LASTING_TTL_S in archive.py
	lastingLeases = 8
)

// rotateLeases returns a step that grants a lease with a key, and revokes the oldest beyond a few.
// They outlast the run, so that the archive's export has leases to compare.
func (w *workload) rotateLeases() func(*rand.Rand) {
	var held []clientv3.LeaseID
	return func(rng *rand.Rand) {
		ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
		defer cancel()
		n := pick(rng, w.nodes)
		grant, err := n.client.Grant(ctx, lastingTTL+rng.Int63n(1000))
		if n.failed(err) {
			return
		}
		n.commit([]mutation{{fmt.Sprintf("/registry/leases/%x", grant.ID), w.value(rng, podBytes), 0, grant.ID}})
		for held = append(held, grant.ID); len(held) > lastingLeases; held = held[1:] {
			if _, err := n.client.Revoke(ctx, held[0]); n.failed(err) && !is(err, rpctypes.ErrLeaseNotFound) {
				return
			}
		}
	}
}
