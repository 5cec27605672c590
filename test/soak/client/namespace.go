package main

import (
	"math/rand"
	"strings"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// A tenant is a client of a listener whose namespace is hotPrefix. It competes for those keys with
// the clients of the ordinary listeners. The checker knows only full keys, so a key that the server
// translates wrongly, or that is outside the namespace, contradicts the model.
type tenant struct {
	*node
	watched atomic.Int64 // the revision through which its informer is complete
}

// inside returns the name that a full key has at the node's listener.
func (n *node) inside(key string) string {
	if key == n.namespace {
		return "\x00" // the first key, because a request's key cannot be empty
	}
	return strings.TrimPrefix(key, n.namespace)
}

// prefixEnd returns the end of a full prefix's range at the node's listener.
func (n *node) prefixEnd(prefix string) string {
	return clientv3.GetPrefixRangeEnd(strings.TrimPrefix(prefix, n.namespace))
}

// expand gives the pairs of a response their full keys. It skips nil.
func (n *node) expand(kvs ...*mvccpb.KeyValue) {
	for _, kv := range kvs {
		if kv != nil && n.namespace != "" {
			kv.Key = append([]byte(n.namespace), kv.Key...)
		}
	}
}

// startTenant updates pods, and lists and watches what is the whole key space for the tenant.
func (w *workload) startTenant(t *tenant) {
	w.unlessQuiet(500*time.Millisecond, func(rng *rand.Rand) {
		if w.update(t.node, namespaceKeys, rng) == nil {
			w.check.count("namespace writes")
		}
	})
	w.unlessQuiet(5*time.Second, func(*rand.Rand) { t.list("namespace lists", hotPrefix, pageKeys) })
	w.every(100*time.Millisecond, func(*rand.Rand) { w.inform(t.node, &t.watched) })
}
