package coppice

import (
	"reflect"
	"sync/atomic"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
)

// floor is the newest revision at which a session has written or seen the keys of one cache. The
// cache serves no read below it. Unlike the session's revision, it ignores traffic about other keys.
type floor struct {
	keys     keyRange
	revision atomic.Int64
	raised   chan struct{} // It wakes the cache, and holds at most one signal.

	held atomic.Int64 // The cache's revision, or 0 while it is empty.
	lost atomic.Bool  // A write has shown that the cluster lacks that revision.
}

func (f *floor) raise(revision int64) {
	for old := f.revision.Load(); old < revision; old = f.revision.Load() {
		if f.revision.CompareAndSwap(old, revision) {
			signal(f.raised)
		}
	}
}

func signal(wake chan struct{}) {
	select {
	case wake <- struct{}{}:
	default:
	}
}

// floors are those of a session's caches. A list is never changed once the session has it.
type floors []*floor

// addFloor returns a floor at the session's revision. A concurrent response is not lost, because it
// advances the session before it looks for floors.
func (s *Session) addFloor(keys keyRange) *floor {
	added := &floor{keys: keys, raised: make(chan struct{}, 1)}
	s.mutex.Lock()
	defer s.mutex.Unlock()
	added.raise(s.seen.revision)
	added.raise(s.other.revision)
	s.floors = append(floors{added}, s.floors...)
	return added
}

func (s *Session) removeFloor(removed *floor) {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	var kept floors
	for _, f := range s.floors {
		if f != removed {
			kept = append(kept, f)
		}
	}
	s.floors = kept
}

// heldRevisions has the revision that each cache had when a write began.
type heldRevisions map[*floor]int64

// beforeWrite returns nil for a call that a node may answer from its own copy.
func (s *Session) beforeWrite(request any) heldRevisions {
	switch request.(type) {
	case *etcdserverpb.PutRequest, *etcdserverpb.DeleteRangeRequest, *etcdserverpb.TxnRequest,
		*etcdserverpb.LeaseRevokeRequest:
	default:
		return nil
	}
	s.mutex.Lock()
	defer s.mutex.Unlock()
	if len(s.floors) == 0 {
		return nil
	}
	revisions := make(heldRevisions, len(s.floors))
	for _, f := range s.floors {
		revisions[f] = f.held.Load()
	}
	return revisions
}

// check marks the caches that were ahead of the write. A replaced cluster counts its revisions again,
// so a floor alone would let them miss it.
func (revisions heldRevisions) check(response any) {
	before := headerOf(response).GetRevision()
	if _, isPut := response.(*etcdserverpb.PutResponse); isPut {
		before--
	}
	for f, held := range revisions {
		if held != 0 && before < held {
			f.lost.Store(true)
			signal(f.raised)
		}
	}
}

func (fs floors) raise(keys keyRange, revision int64) {
	for _, f := range fs {
		if f.keys.overlaps(keys) {
			f.raise(revision)
		}
	}
}

// observe raises the floors with a response that touches keys. Only a stream's request can be nil.
func (fs floors) observe(request, response any) {
	if len(fs) == 0 {
		return
	}
	revision := headerOf(response).GetRevision()
	switch response := response.(type) {
	case *etcdserverpb.WatchResponse:
		for _, event := range response.Events {
			fs.raise(keyRange{key: event.Kv.Key}, event.Kv.ModRevision)
		}
		// After a compaction the program reads again, and watches from that read's revision.
		if revision == 0 { // etcd leaves it out of that response.
			revision = response.CompactRevision
		}
		fs.raise(allKeys, lesser(response.CompactRevision, revision))
	case *etcdserverpb.LeaseTimeToLiveResponse:
		for _, key := range response.Keys {
			fs.raise(keyRange{key: key}, revision)
		}
	case *etcdserverpb.TxnResponse:
		txn, _ := request.(*etcdserverpb.TxnRequest)
		fs.observeTxn(txn, response, revision)
	case *etcdserverpb.RangeResponse:
		read, _ := request.(*etcdserverpb.RangeRequest)
		fs.observeRange(read, response, revision)
	default:
		fs.raise(keysOf(request), revision)
	}
}

// observeRange prefers a key's own revision, so that one miss does not cause the next.
func (fs floors) observeRange(request *etcdserverpb.RangeRequest, response *etcdserverpb.RangeResponse, revision int64) {
	keys := keyRange{request.GetKey(), request.GetRangeEnd()}
	if keys.isSingle() && len(response.GetKvs()) == 1 {
		revision = response.Kvs[0].ModRevision
	}
	fs.raise(keys, revision)
}

func (fs floors) observeTxn(request *etcdserverpb.TxnRequest, response *etcdserverpb.TxnResponse, revision int64) {
	for _, compare := range request.GetCompare() {
		fs.raise(keysOf(compare), revision)
	}
	ops := request.GetFailure()
	if response.GetSucceeded() {
		ops = request.GetSuccess()
	}
	for i, op := range ops {
		var result *etcdserverpb.ResponseOp
		if i < len(response.GetResponses()) {
			result = response.Responses[i]
		}
		switch op := op.GetRequest().(type) {
		case *etcdserverpb.RequestOp_RequestRange:
			fs.observeRange(op.RequestRange, result.GetResponseRange(), revision)
		case *etcdserverpb.RequestOp_RequestTxn:
			fs.observeTxn(op.RequestTxn, result.GetResponseTxn(), revision)
		case *etcdserverpb.RequestOp_RequestPut:
			fs.raise(keysOf(op.RequestPut), revision)
		case *etcdserverpb.RequestOp_RequestDeleteRange:
			fs.raise(keysOf(op.RequestDeleteRange), revision)
		}
	}
}

// keysOf returns the keys that a request may touch, which for a lease's revocation are all. It knows
// lock and election requests by their shape, because their types are in etcd's server module.
func keysOf(request any) keyRange {
	switch request := request.(type) {
	case interface {
		GetKey() []byte
		GetRangeEnd() []byte
	}:
		return keyRange{request.GetKey(), request.GetRangeEnd()}
	case interface{ GetKey() []byte }:
		return keyRange{key: request.GetKey()}
	case interface{ GetName() []byte }:
		return prefixRange(string(request.GetName()) + "/")
	}
	if message := reflect.Indirect(reflect.ValueOf(request)); message.Kind() == reflect.Struct {
		if leader := message.FieldByName("Leader"); leader.IsValid() {
			return keysOf(leader.Interface())
		}
	}
	return allKeys
}
