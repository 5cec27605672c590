package coppice

import (
	"context"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

// batchRig has a client with batching, whose reads wait at the server until the test answers them.
// Calls are written off only if the test asks for that.
type batchRig struct {
	*testing.T
	fake    *fakeServer
	client  *clientv3.Client
	batcher *batcher
	calls   chan *heldCall
}

type heldCall struct {
	ctx    context.Context
	shape  string // such as "Range a" or "Txn a b"
	answer chan error
}

type outcome struct {
	response *clientv3.GetResponse
	err      error
	served   Served
}

func newBatchRig(t *testing.T) *batchRig {
	t.Parallel()
	r := &batchRig{T: t, fake: startFake(t), calls: make(chan *heldCall, 1000)}
	r.fake.write("a", "1", "b", "2", "large", strings.Repeat("x", 1<<20))
	r.fake.set(func() { r.fake.intercept = r.holdCall })
	r.client = r.fake.connect(t, new(Session), WithBatching())
	r.batcher = r.client.Ctx().Value(fastKVKey{}).(*fastKV).batcher
	r.batcher.writeOff = time.Hour
	return r
}

func (r *batchRig) holdCall(ctx context.Context, reads []*etcdserverpb.RangeRequest, isTxn bool) error {
	call := &heldCall{ctx, map[bool]string{false: "Range", true: "Txn"}[isTxn], make(chan error, 1)}
	for _, read := range reads {
		call.shape += " " + string(read.Key)
	}
	r.calls <- call
	select {
	case err := <-call.answer:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (r *batchRig) start(ctx context.Context, key string, options ...clientv3.OpOption) chan outcome {
	done := make(chan outcome, 1)
	ctx, served := Record(ctx)
	go func() {
		response, err := r.client.Get(ctx, key, options...)
		done <- outcome{response, err, served()}
	}()
	return done
}

// gather starts a read, and returns once it waits in a batch.
func (r *batchRig) gather(ctx context.Context, key string, options ...clientv3.OpOption) chan outcome {
	r.Helper()
	before, _ := r.census()
	done := r.start(ctx, key, options...)
	eventually(r.T, key+" has joined a batch", func() bool { gathered, _ := r.census(); return gathered > before })
	return done
}

func (r *batchRig) census() (gathered, lanes int) {
	r.batcher.mutex.Lock()
	defer r.batcher.mutex.Unlock()
	for _, lane := range r.batcher.lanes {
		if lane.next != nil {
			gathered += len(lane.next.reads)
		}
	}
	return gathered, len(r.batcher.lanes)
}

func (r *batchRig) awaitIdle() {
	eventually(r.T, "no lane is left", func() bool { _, lanes := r.census(); return lanes == 0 })
}

func (r *batchRig) expect(shape string) *heldCall {
	r.Helper()
	call := receive(r.T, r.calls)
	if call.shape != shape {
		r.Fatalf("the server got %q instead of %q", call.shape, shape)
	}
	return call
}

// occupy starts a read that holds its lane until the test answers it.
func (r *batchRig) occupy(ctx context.Context, options ...clientv3.OpOption) *heldCall {
	r.Helper()
	r.start(ctx, "first", options...)
	return r.expect("Range first")
}

func (r *batchRig) answerRanges(count int) {
	r.Helper()
	for i := 0; i < count; i++ {
		call := receive(r.T, r.calls)
		if call.answer <- nil; !strings.HasPrefix(call.shape, "Range") {
			r.Fatal("the server got", call.shape)
		}
	}
}

func (r *batchRig) expectValue(done chan outcome, value string) {
	r.Helper()
	if got := receive(r.T, done); got.err != nil || string(got.response.Kvs[0].Value) != value {
		r.Fatal("expected", value, "but got", got)
	}
}

func (c *heldCall) metadata(key string) string {
	md, _ := metadata.FromIncomingContext(c.ctx)
	return strings.Join(md[key], ",")
}

func TestABatchedReadGetsWhatItWouldAlone(t *testing.T) {
	r, ctx := newBatchRig(t), Bounded(background, time.Second)
	first := r.occupy(ctx)
	batched := map[string]chan outcome{"a": r.gather(ctx, "a"), "absent": r.gather(ctx, "absent")}
	first.answer <- nil
	call := r.expect("Txn a absent")
	if call.answer <- nil; call.metadata(maxStalenessKey) != "1000000us" {
		t.Error("the batch lost its metadata")
	}
	for key, done := range batched {
		got, alone := receive(t, done), r.start(ctx, key)
		r.expect("Range " + key).answer <- nil
		if want := receive(t, alone); describe(got.response) != describe(want.response) || got.served != want.served {
			t.Errorf("%s: got %+v instead of %+v", key, got, want)
		}
		got.response.Header.MemberId = 0 // The callers must not share it.
	}
	r.awaitIdle()
}

func TestNoReadJoinsACallThatHasLeft(t *testing.T) {
	r := newBatchRig(t)
	first := r.occupy(background)
	r.gather(background, "a")
	r.gather(background, "b")
	first.answer <- nil
	sent := r.expect("Txn a b")
	late := r.gather(background, "a")
	sent.answer <- nil
	r.expect("Range a").answer <- nil
	r.expectValue(late, "1")
}

func TestAFullBatchLeavesAtOnce(t *testing.T) {
	r := newBatchRig(t)
	r.occupy(background)
	for i := 0; i < batchReadsMax; i++ {
		r.start(background, "a")
	}
	r.expect("Txn" + strings.Repeat(" a", 128))
}

func TestOnlyEqualReadsShareACall(t *testing.T) {
	r := newBatchRig(t)
	for _, ctx := range []context.Context{background, Serializable(background), WithoutSession(background),
		Bounded(background, 1e6), Bounded(background, 2e6), clientv3.WithRequireLeader(background),
		metadata.AppendToOutgoingContext(background, "ab", "c"), metadata.AppendToOutgoingContext(background, "a", "bc")} {
		r.occupy(ctx)
		r.occupy(ctx, clientv3.WithSerializable())
	}
}

func TestSomeReadsAlwaysGoAlone(t *testing.T) {
	r := newBatchRig(t)
	r.occupy(background)
	for key, options := range map[string][]clientv3.OpOption{"/locks/a": nil, "queue/6d728503cee13c3d": nil,
		"list": {clientv3.WithPrefix()}, "old": {clientv3.WithRev(1)}, strings.Repeat("k", 2000): nil} {
		r.start(background, key, options...)
		r.expect("Range " + key)
	}
	for _, ctx := range []context.Context{Leased(background),
		metadata.AppendToOutgoingContext(background, "coppice_consistency", "serializable, leased")} {
		r.occupy(ctx)
		r.occupy(ctx)
	}
}

func TestADeniedKeyFailsOnlyItsReadAndThenGoesAlone(t *testing.T) {
	r := newBatchRig(t)
	first := r.occupy(background)
	allowed, denied := r.gather(background, "a"), r.gather(background, "denied")
	first.answer <- nil
	r.expect("Txn a denied").answer <- nil
	r.answerRanges(2)
	r.expectValue(allowed, "1")
	if got := receive(t, denied); got.err != rpctypes.ErrPermissionDenied || got.served.By != "" {
		t.Fatal("the denied read got", got)
	}
	r.awaitIdle()
	r.batcher.mutex.Lock()
	r.batcher.policy.expire(time.Now().Add(time.Hour))
	r.batcher.mutex.Unlock()
	r.occupy(background)
	r.gather(background, "a")
	r.start(background, "denied")
	r.expect("Range denied")
}

func TestTheReadsOfAFailedBatchAreRetriedAsReads(t *testing.T) {
	r := newBatchRig(t)
	first := r.occupy(background)
	one, two := r.gather(background, "a"), r.gather(background, "a")
	first.answer <- nil
	for _, shape := range []string{"Txn a a", "Range a"} {
		r.expect(shape).answer <- status.Error(codes.Unavailable, "the node is stopping")
	}
	r.answerRanges(2)
	r.expectValue(one, "1")
	r.expectValue(two, "1")
}

func TestBatchesShrinkToTheServersLimit(t *testing.T) {
	r := newBatchRig(t)
	first := r.occupy(background)
	var reads []chan outcome
	for i := 0; i < 5; i++ {
		reads = append(reads, r.gather(background, "a"))
	}
	first.answer <- nil
	r.expect("Txn a a a a a").answer <- rpctypes.ErrGRPCTooManyOps
	r.answerRanges(5)
	for _, done := range reads {
		r.expectValue(done, "1")
	}
	r.awaitIdle()
	r.occupy(background)
	for i := 0; i < 5; i++ {
		r.start(background, "a")
	}
	r.expect("Txn a a a a")
}

func TestBackingOffEnds(t *testing.T) {
	var policy batchPolicy
	later := time.Now().Add(time.Hour)
	policy.noteFailure(128, rpctypes.ErrGRPCTooManyOps, later)
	policy.noteFailure(2, rpctypes.ErrGRPCNoLeader, later)
	if policy.admits([]byte("a")) || policy.size() != 64 {
		t.Fatalf("no backoff: %+v", policy)
	}
	if policy.expire(later.Add(2 * ceilingLifetime)); !policy.admits([]byte("a")) || policy.size() != 128 {
		t.Fatalf("the backoff stays: %+v", policy)
	}
}

func TestAHungCallIsWrittenOff(t *testing.T) {
	r := newBatchRig(t)
	r.batcher.writeOff = writeOffAfter
	r.occupy(background)
	r.start(background, "b")
	r.expect("Range b") // This one hangs too.
	done := r.start(background, "a")
	r.expect("Range a").answer <- nil
	r.expectValue(done, "1")
}

func TestALargeValueGoesAloneFromThenOn(t *testing.T) {
	r := newBatchRig(t)
	first := r.occupy(background)
	r.gather(background, "a")
	large := r.gather(background, "large")
	first.answer <- nil
	r.expect("Txn a large").answer <- nil
	receive(t, large)
	r.awaitIdle()
	r.occupy(background)
	r.gather(background, "a")
	r.start(background, "large")
	r.expect("Range large")
}

func TestTheClientsReceiveLimitAppliesToEachRead(t *testing.T) {
	t.Parallel()
	fake := startFake(t)
	fake.write("fits", strings.Repeat("x", 600), "large", strings.Repeat("x", 2000))
	client := must(New(clientv3.Config{Endpoints: []string{fake.address}, MaxCallRecvMsgSize: 1000}, WithBatching()))
	defer client.Close()
	inParallel(20, func(int) {
		_, fits := client.Get(background, "fits")
		if _, large := client.Get(background, "large"); fits != nil || status.Code(large) != codes.ResourceExhausted {
			t.Error("got", fits, "and", large)
		}
	})
}

func TestBatchesAreSizedByRecentResponses(t *testing.T) {
	var policy batchPolicy
	var sizes []int
	for _, bytes := range []int{256, 16 << 10, 1 << 20, 256} {
		response := &etcdserverpb.RangeResponse{Kvs: []*mvccpb.KeyValue{{Value: make([]byte, bytes)}}}
		for i := 0; i < 3000; i++ {
			policy.noteRead([]byte(fmt.Sprint(bytes, "/", i)), response, nil)
		}
		sizes = append(sizes, policy.size())
	}
	if !reflect.DeepEqual(sizes, []int{128, 16, 0, 128}) || len(policy.excluded) > excludedKeysMax {
		t.Fatal("the sizes are", sizes, "with", len(policy.excluded), "excluded keys")
	}
}

func TestACallEndsOnlyWithItsLastCaller(t *testing.T) {
	r := newBatchRig(t)
	first := r.occupy(background)
	var cancels []func()
	var reads []chan outcome
	for _, key := range []string{"gone", "b", "a"} {
		ctx, cancel := context.WithCancel(background)
		cancels, reads = append(cancels, cancel), append(reads, r.gather(ctx, key))
	}
	leave := func(i int) {
		if cancels[i](); receive(t, reads[i]).err != context.Canceled {
			t.Fatal("a canceled read has another error")
		}
	}
	leave(0)
	first.answer <- nil
	call := r.expect("Txn b a")
	leave(1)
	ctx, cancel := context.WithCancel(background)
	r.gather(ctx, "c")
	r.gather(ctx, "d")
	call.answer <- nil
	r.expectValue(reads[2], "1")
	call = r.expect("Txn c d") // Had the first been canceled, "a" would have been repeated.
	cancel()
	receive(t, call.ctx.Done())
	r.awaitIdle()
}

func TestABatchTakesTheSessionsRevisionWhenItLeaves(t *testing.T) {
	r := newBatchRig(t)
	for _, ctx := range []context.Context{background, WithoutSession(background)} {
		first := r.occupy(ctx)
		r.gather(ctx, "a")
		r.gather(ctx, "b")
		want := fmt.Sprint("7/", must(r.client.Put(background, "c", "3")).Header.Revision)
		if ignoresSession(ctx) {
			want = "0"
		}
		first.answer <- nil
		if got := r.expect("Txn a b").metadata(minRevisionKey); got != want {
			t.Error("the minimum revision is", got, "instead of", want)
		}
	}
}

func TestClosingTheClientFailsGatheredReads(t *testing.T) {
	r := newBatchRig(t)
	ctx, cancel := context.WithCancel(background)
	r.occupy(ctx)
	reads := []chan outcome{r.gather(background, "a"), r.gather(background, "b")}
	r.client.Close()
	cancel() // etcd's client retries each read of a closed client for seconds.
	for _, done := range reads {
		if err := receive(t, done).err; !clientv3.IsConnCanceled(err) {
			t.Error("got", err)
		}
	}
	r.awaitIdle()
}
