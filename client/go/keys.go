package coppice

import (
	"bytes"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// keyRange is a set of keys in etcd's notation: without an end it is one key, and the end "\x00"
// means all keys from the first.
type keyRange struct{ key, end []byte }

var allKeys = prefixRange("")

func prefixRange(prefix string) keyRange {
	if prefix == "" {
		return keyRange{[]byte{0}, []byte{0}}
	}
	return keyRange{[]byte(prefix), []byte(clientv3.GetPrefixRangeEnd(prefix))}
}

func (r keyRange) isSingle() bool    { return len(r.end) == 0 }
func (r keyRange) isUnbounded() bool { return len(r.end) == 1 && r.end[0] == 0 }

func (r keyRange) has(key []byte) bool {
	if r.isSingle() {
		return bytes.Equal(key, r.key)
	}
	return bytes.Compare(key, r.key) >= 0 && (r.isUnbounded() || bytes.Compare(key, r.end) < 0)
}

func (r keyRange) overlaps(other keyRange) bool { return r.has(other.key) || other.has(r.key) }

// covers reports whether other is not empty, and lies within r. r must not be a single key.
func (r keyRange) covers(other keyRange) bool {
	if !r.has(other.key) || !other.has(other.key) {
		return false
	}
	return other.isSingle() || r.isUnbounded() || (!other.isUnbounded() && bytes.Compare(other.end, r.end) <= 0)
}

// decidesOwnership recognizes the reads of lock and election recipes, which a server makes
// linearizable. It must agree with common/api/wire/ownership.cc for reads at the current revision.
func decidesOwnership(request *etcdserverpb.RangeRequest) bool {
	if len(request.RangeEnd) == 0 {
		return isLockKey(request.Key)
	}
	olderOnly := request.MaxModRevision != 0 || request.MaxCreateRevision != 0
	if request.SortTarget == etcdserverpb.RangeRequest_CREATE {
		return request.Limit == 1 || olderOnly
	}
	return request.SortTarget == etcdserverpb.RangeRequest_MOD && olderOnly
}

// isLockKey reports a key under /locks/, or one that ends in a lease ID.
func isLockKey(key []byte) bool {
	if bytes.HasPrefix(key, []byte("/locks/")) {
		return true
	}
	slash := bytes.LastIndexByte(key, '/')
	lease := key[slash+1:]
	return slash >= 0 && len(lease) >= 14 && len(lease) <= 16 && lease[0] != '0' &&
		len(bytes.TrimLeft(lease, "0123456789abcdef")) == 0
}
