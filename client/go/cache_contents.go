package coppice

import (
	"bytes"
	"sort"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
)

// keyOverheadBytes is what a key counts beyond its name and value, for its message and the indexes.
const keyOverheadBytes = 128

func bytesOf(kv *mvccpb.KeyValue) int64 { return int64(len(kv.Key) + len(kv.Value) + keyOverheadBytes) }

// contents holds the keys of a prefix. It never changes a KeyValue, so a reader can keep one after
// it has released the cache's lock. The zero value is empty.
type contents struct {
	kvs   map[string]*mvccpb.KeyValue
	index keyIndex
	bytes int64
}

func (c *contents) put(kv *mvccpb.KeyValue) {
	if c.kvs == nil {
		c.kvs = map[string]*mvccpb.KeyValue{}
	}
	key := string(kv.Key)
	if old := c.kvs[key]; old != nil {
		c.bytes -= bytesOf(old)
	} else {
		c.index.insert(key)
	}
	c.kvs[key] = kv
	c.bytes += bytesOf(kv)
}

func (c *contents) apply(event *mvccpb.Event) {
	if event.Type != mvccpb.DELETE {
		c.put(event.Kv)
	} else if old := c.kvs[string(event.Kv.Key)]; old != nil {
		c.bytes -= bytesOf(old)
		delete(c.kvs, string(old.Key))
		c.index.remove(string(old.Key))
	}
}

// find appends the keys that a server would consider for a read, in key order, and counts all keys
// in its range. Like etcd, it stops one key after the limit unless the read has a filter or an order.
func (c *contents) find(request *etcdserverpb.RangeRequest, found []*mvccpb.KeyValue) ([]*mvccpb.KeyValue, int64) {
	if len(request.RangeEnd) == 0 {
		if kv := c.kvs[string(request.Key)]; kv != nil {
			return append(found, kv), 1
		}
		return found, 0
	}
	stopsEarly := request.Limit > 0 && !isFiltered(request) &&
		(request.SortOrder == etcdserverpb.RangeRequest_NONE || isInKeyOrder(request))
	count := 0
	c.index.scan(keyRange{request.Key, request.RangeEnd}, func(run []string) {
		count += len(run)
		for _, key := range run {
			if request.CountOnly || (stopsEarly && int64(len(found)) > request.Limit) {
				break
			}
			found = append(found, c.kvs[key])
		}
	})
	return found, int64(count)
}

// rangeReply has the parts of a response with one key, so that they take one allocation.
type rangeReply struct {
	response etcdserverpb.RangeResponse
	header   etcdserverpb.ResponseHeader
	list     [1]*mvccpb.KeyValue
	first    mvccpb.KeyValue
}

// finish turns the result of contents.find into the response. It shares nothing with the contents.
// Unless the server is known to be Coppice, it returns nil for a read whose answer varies at etcd.
func (r *rangeReply) finish(request *etcdserverpb.RangeRequest, atCoppice bool) *etcdserverpb.RangeResponse {
	r.response.Header = &r.header
	kvs := filter(request, r.response.Kvs)
	if len(kvs) == 0 || request.CountOnly {
		r.response.Kvs, r.list[0] = nil, nil
		return &r.response
	}
	if !isInKeyOrder(request) {
		sortKeys(request, kvs)
	}
	if !atCoppice && variesAtEtcd(request, kvs) {
		return nil
	}
	if request.Limit > 0 && int64(len(kvs)) > request.Limit {
		kvs, r.response.More = clone(kvs[:request.Limit]), true
	}
	kvs[0] = copyKeyValue(&r.first, kvs[0], request.KeysOnly)
	for i := 1; i < len(kvs); i++ {
		kvs[i] = copyKeyValue(new(mvccpb.KeyValue), kvs[i], request.KeysOnly)
	}
	r.response.Kvs = kvs[:len(kvs):len(kvs)]
	return &r.response
}

func copyKeyValue(to, from *mvccpb.KeyValue, keyOnly bool) *mvccpb.KeyValue {
	to.CreateRevision, to.ModRevision, to.Version, to.Lease = from.CreateRevision, from.ModRevision, from.Version, from.Lease
	to.Key = clone(from.Key)
	if !keyOnly {
		to.Value = clone(from.Value)
	}
	return to
}

func isFiltered(r *etcdserverpb.RangeRequest) bool {
	return r.MinModRevision != 0 || r.MaxModRevision != 0 || r.MinCreateRevision != 0 || r.MaxCreateRevision != 0
}

func filter(request *etcdserverpb.RangeRequest, kvs []*mvccpb.KeyValue) []*mvccpb.KeyValue {
	if !isFiltered(request) {
		return kvs
	}
	within := func(revision, min, max int64) bool { return revision >= min && (max == 0 || revision <= max) }
	var kept []*mvccpb.KeyValue
	for _, kv := range kvs {
		if within(kv.ModRevision, request.MinModRevision, request.MaxModRevision) &&
			within(kv.CreateRevision, request.MinCreateRevision, request.MaxCreateRevision) {
			kept = append(kept, kv)
		}
	}
	return kept
}

// ascending has the comparison of each sort target.
var ascending = [...]func(a, b *mvccpb.KeyValue) bool{
	etcdserverpb.RangeRequest_KEY:     func(a, b *mvccpb.KeyValue) bool { return bytes.Compare(a.Key, b.Key) < 0 },
	etcdserverpb.RangeRequest_VERSION: func(a, b *mvccpb.KeyValue) bool { return a.Version < b.Version },
	etcdserverpb.RangeRequest_CREATE:  func(a, b *mvccpb.KeyValue) bool { return a.CreateRevision < b.CreateRevision },
	etcdserverpb.RangeRequest_MOD:     func(a, b *mvccpb.KeyValue) bool { return a.ModRevision < b.ModRevision },
	etcdserverpb.RangeRequest_VALUE:   func(a, b *mvccpb.KeyValue) bool { return bytes.Compare(a.Value, b.Value) < 0 },
}

func hasValidOrder(r *etcdserverpb.RangeRequest) bool {
	return r.SortOrder >= 0 && r.SortOrder <= etcdserverpb.RangeRequest_DESCEND &&
		r.SortTarget >= 0 && int(r.SortTarget) < len(ascending)
}

func isInKeyOrder(r *etcdserverpb.RangeRequest) bool {
	return r.SortTarget == etcdserverpb.RangeRequest_KEY && r.SortOrder != etcdserverpb.RangeRequest_DESCEND
}

// variesAtEtcd takes sorted keys. etcd orders ties arbitrarily, and etcd 3.7 omits leases if it omits values.
func variesAtEtcd(request *etcdserverpb.RangeRequest, kvs []*mvccpb.KeyValue) bool {
	less := ascending[request.SortTarget]
	for i, kv := range kvs {
		tied := i > 0 && request.SortTarget != etcdserverpb.RangeRequest_KEY && !less(kvs[i-1], kv) && !less(kv, kvs[i-1])
		if tied || (request.KeysOnly && kv.Lease != 0) {
			return true
		}
	}
	return false
}

// sortKeys leaves ties in key order, as Coppice does.
func sortKeys(request *etcdserverpb.RangeRequest, kvs []*mvccpb.KeyValue) {
	less := ascending[request.SortTarget]
	sort.SliceStable(kvs, func(i, j int) bool {
		if request.SortOrder == etcdserverpb.RangeRequest_DESCEND {
			i, j = j, i
		}
		return less(kvs[i], kvs[j])
	})
}
