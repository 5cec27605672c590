package coppice

import (
	"fmt"
	"math/rand"
	"reflect"
	"sort"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
)

func TestTheIndexAgreesWithASortedList(t *testing.T) {
	random, present := rand.New(rand.NewSource(1)), map[string]bool{}
	pick := func() string { return fmt.Sprintf("%04d", random.Intn(3000)) }
	var index keyIndex
	for step := 0; step < 60000; step++ {
		if key, growing := pick(), step < 10000 || step > 50000; present[key] && (!growing || step%5 == 0) {
			index.remove(key)
			delete(present, key)
		} else if !present[key] && growing {
			index.insert(key)
			present[key] = true
		}
		keys := keyRange{[]byte(pick()), [][]byte{[]byte(pick()), {0}}[random.Intn(2)]}
		if step%100 != 0 || !keys.has(keys.key) {
			continue
		}
		var got, want []string
		index.scan(keys, func(run []string) { got = append(got, run...) })
		for key := range present {
			if keys.has([]byte(key)) {
				want = append(want, key)
			}
		}
		if sort.Strings(want); !reflect.DeepEqual(got, want) {
			t.Fatalf("step %d, %q: got %v instead of %v", step, keys, got, want)
		}
	}
}

func TestLockKeysAreRecognized(t *testing.T) {
	for key, want := range map[string]bool{"/locks/": true, "/1234567890abcd": true, "a/1234567890abcdef": true,
		"/locks": false, "1234567890abcdef": false, "a/1234567890abc": false, "a/1234567890abcdef0": false,
		"a/0234567890abcdef": false, "a/1234567890ABCDEF": false, "a/": false} {
		if isLockKey([]byte(key)) != want {
			t.Error(key, "should be", want)
		}
	}
}

// These have the shapes of the requests of etcd's lock and election services.
type (
	lockRequest   struct{ name string }
	leaderKey     struct{ key string }
	resignRequest struct{ Leader *leaderKey }
)

func (r *lockRequest) GetName() []byte { return []byte(r.name) }
func (k *leaderKey) GetKey() []byte    { return []byte(k.key) }

func TestResponsesRaiseTheFloorsOfTheirKeys(t *testing.T) {
	type pair = [2]any
	header, in, out := &etcdserverpb.ResponseHeader{ClusterId: 7, Revision: 9}, []byte("/p/a"), []byte("/p0")
	kvs := []*mvccpb.KeyValue{{Key: in, ModRevision: 4}}
	found, plain := &etcdserverpb.RangeResponse{Header: header, Kvs: kvs}, &etcdserverpb.PutResponse{Header: header}
	txnResponse := &etcdserverpb.TxnResponse{Header: header, Succeeded: true,
		Responses: []*etcdserverpb.ResponseOp{{Response: &etcdserverpb.ResponseOp_ResponseRange{ResponseRange: found}}}}
	get := []*etcdserverpb.RequestOp{{Request: &etcdserverpb.RequestOp_RequestRange{RequestRange: &etcdserverpb.RangeRequest{Key: in}}}}
	put := []*etcdserverpb.RequestOp{{Request: &etcdserverpb.RequestOp_RequestPut{RequestPut: &etcdserverpb.PutRequest{Key: in}}}}
	nested := []*etcdserverpb.RequestOp{{Request: &etcdserverpb.RequestOp_RequestTxn{RequestTxn: &etcdserverpb.TxnRequest{Failure: put}}}}
	for want, calls := range map[int64][]pair{
		0: {{&etcdserverpb.PutRequest{Key: out}, plain}, {&etcdserverpb.RangeRequest{Key: []byte("/"), RangeEnd: []byte("/p/")}, found},
			{&etcdserverpb.TxnRequest{Failure: put}, txnResponse}, {&lockRequest{"/q"}, plain}, {&resignRequest{&leaderKey{"/q/1"}}, plain},
			{nil, &etcdserverpb.WatchResponse{Header: header, Events: []*mvccpb.Event{{Kv: &mvccpb.KeyValue{Key: out, ModRevision: 4}}}}}},
		4: {{&etcdserverpb.RangeRequest{Key: in}, found}, {&etcdserverpb.TxnRequest{Success: get}, txnResponse},
			{nil, &etcdserverpb.WatchResponse{Header: header, Events: []*mvccpb.Event{{Kv: kvs[0]}}}},
			{nil, &etcdserverpb.WatchResponse{Header: header, CompactRevision: 4}},
			{nil, &etcdserverpb.WatchResponse{Header: &etcdserverpb.ResponseHeader{ClusterId: 7}, CompactRevision: 4}}},
		9: {{&etcdserverpb.PutRequest{Key: in}, plain}, {&etcdserverpb.DeleteRangeRequest{Key: []byte("/"), RangeEnd: []byte{0}}, plain},
			{&etcdserverpb.RangeRequest{Key: in}, &etcdserverpb.RangeResponse{Header: header}},
			{&etcdserverpb.RangeRequest{Key: in, RangeEnd: out}, found}, {&etcdserverpb.LeaseRevokeRequest{}, plain},
			{&etcdserverpb.TxnRequest{Success: put}, txnResponse}, {&etcdserverpb.TxnRequest{Success: nested}, txnResponse},
			{&etcdserverpb.TxnRequest{Compare: []*etcdserverpb.Compare{{Key: in}}}, txnResponse},
			{&lockRequest{"/p"}, plain}, {&resignRequest{&leaderKey{"/p/1"}}, plain},
			{nil, &etcdserverpb.LeaseTimeToLiveResponse{Header: header, Keys: [][]byte{out, in}}}},
	} {
		for i, call := range calls {
			session := new(Session)
			floor := session.addFloor(prefixRange("/p/"))
			if session.observe(header).observe(call[0], call[1]); floor.revision.Load() != want {
				t.Errorf("call %d, a %T, raised the floor to %d instead of %d", i, call[0], floor.revision.Load(), want)
			}
			if late := session.addFloor(prefixRange("/q/")); late.revision.Load() != 9 {
				t.Error("a new floor is at", late.revision.Load())
			}
		}
	}
}

// simulateProver runs a prover for a minute in steps of 1 ms. A read answers at once with the number of
// the step, and the watch is at watchAt(step).
func simulateProver(roundTrip time.Duration, watchAt func(step int64) int64) (oldest time.Duration, reads, requests int, stalledAt int64) {
	epoch := time.Unix(1000, 0)
	prover, proven := newProver(time.Second, instantOf(epoch)), instantOf(epoch)
	for step := int64(1); step <= 60000; step++ {
		now := instantOf(epoch.Add(time.Duration(step) * time.Millisecond))
		next := prover.step(now, watchAt(step), 0)
		if next.stalled {
			return oldest, reads, requests, step
		}
		if next.proven != nil {
			proven = next.proven.since
		}
		if next.readRevision {
			reads++
			prover.takeAnswer(now, proof{since: instantOf(now.monotonic.Add(-proofBound(time.Second))),
				roundTrip: roundTrip, header: &etcdserverpb.ResponseHeader{Revision: step}})
		}
		if next.requestProgress {
			requests++
		}
		oldest = greater(oldest, proven.ageAt(now))
	}
	return oldest, reads, requests, 0
}

func TestTheProversSchedule(t *testing.T) {
	oldest, reads, requests, stalledAt := simulateProver(0, func(step int64) int64 { return greater(step-5, 0) })
	if oldest > 810*time.Millisecond || reads <= 100 || reads >= 120 || requests > reads || stalledAt != 0 {
		t.Error("a healthy watch:", oldest, reads, requests, stalledAt)
	}
	oldest, _, _, stalledAt = simulateProver(0, func(step int64) int64 { return step - 10000 })
	if oldest < 10*time.Second || oldest > 21*time.Second || stalledAt != 0 {
		t.Error("a watch that lags by 10 s:", oldest, stalledAt)
	}
	_, reads, requests, stalledAt = simulateProver(time.Second, func(step int64) int64 { return step / 5000 })
	if requests > reads+1 || stalledAt != 0 {
		t.Error("a slow server:", reads, requests, stalledAt)
	}
	_, _, requests, stalledAt = simulateProver(0, func(int64) int64 { return 0 })
	if requests < 3 || requests > 20 || stalledAt < 3000 || stalledAt > 3010 {
		t.Error("a hung watch:", requests, stalledAt)
	}
}
