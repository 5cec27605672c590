package coppice

import (
	"context"
	"encoding/binary"
	"runtime"
	"sort"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

// writeOffAfter is how long a call can hold up the reads behind it, as when its endpoint hangs.
const writeOffAfter = 20 * time.Millisecond

// batcher combines concurrent reads of single keys into read-only transactions.
//
// Reads that may share a call belong to one lane. A lane exists while a call holds it. Reads that
// arrive meanwhile gather in its next batch, which leaves when that call returns or is written off.
// A full batch leaves at once. No read joins a batch that has left, so linearizability holds.
type batcher struct {
	ctx      context.Context // It ends with the client.
	remote   etcdserverpb.KVClient
	writeOff time.Duration

	mutex  sync.Mutex // It also protects the lanes, and the batches until they leave.
	lanes  map[laneKey]*lane
	policy batchPolicy
}

type laneKey struct {
	metadata       string
	serializable   bool
	withoutSession bool
}

// lane is replaced for each call that holds it, so a call that was written off holds a stale one.
type lane struct {
	key   laneKey
	since time.Time
	next  *batch
	timer *time.Timer // It writes the call off, and exists once a read has had to wait.
}

type batch struct {
	key      laneKey
	metadata metadata.MD
	options  []grpc.CallOption // These are the same for all reads of a client.
	reads    []*batchedRead
	waiting  int                // The number of callers that have not given up.
	cancel   context.CancelFunc // It is set when the batch leaves.

	done   chan struct{} // Closing it publishes served, and the reads' results.
	served *Served
}

// batchedRead has neither a response nor an error if its batch failed.
type batchedRead struct {
	ctx       context.Context
	request   *etcdserverpb.RangeRequest
	abandoned bool
	response  *etcdserverpb.RangeResponse
	err       error

	// These are the read's part of the transaction, which saves two allocations.
	op      etcdserverpb.RequestOp
	opRange etcdserverpb.RequestOp_RequestRange
}

func newBatcher(client context.Context, remote etcdserverpb.KVClient) *batcher {
	ctx := context.WithValue(client, withoutSessionKey{}, nil) // That is each caller's choice.
	return &batcher{ctx: ctx, remote: remote, writeOff: writeOffAfter, lanes: map[laneKey]*lane{}}
}

func (b *batcher) read(ctx context.Context, request *etcdserverpb.RangeRequest,
	options []grpc.CallOption) (*etcdserverpb.RangeResponse, error) {
	md, _ := metadata.FromOutgoingContext(ctx)
	if len(request.RangeEnd) > 0 || asksForLease(md) {
		return b.remote.Range(ctx, request, options...)
	}
	key := laneKey{encodeMetadata(md), request.Serializable, ignoresSession(ctx)}

	b.mutex.Lock()
	if !b.policy.admits(request.Key) {
		b.mutex.Unlock()
		return b.readAlone(ctx, request, options)
	}
	current := b.lanes[key]
	if current == nil {
		held := b.hold(key)
		b.mutex.Unlock()
		defer b.release(held)
		return b.readAlone(ctx, request, options)
	}
	read := &batchedRead{ctx: ctx, request: request}
	joined := b.join(current, read, md, options)
	b.mutex.Unlock()
	return b.await(joined, read)
}

func (b *batcher) readAlone(ctx context.Context, request *etcdserverpb.RangeRequest,
	options []grpc.CallOption) (*etcdserverpb.RangeResponse, error) {
	response, err := b.remote.Range(ctx, request, options...)
	b.mutex.Lock()
	b.policy.noteRead(request.Key, response, err)
	b.mutex.Unlock()
	return response, err
}

// hold needs the mutex.
func (b *batcher) hold(key laneKey) *lane {
	held := &lane{key: key, since: time.Now()}
	b.lanes[key] = held
	return held
}

// join needs the mutex.
func (b *batcher) join(l *lane, read *batchedRead, md metadata.MD, options []grpc.CallOption) *batch {
	if l.next == nil {
		l.next = &batch{key: l.key, metadata: md, options: options, done: make(chan struct{})}
	}
	if l.timer == nil {
		l.timer = time.AfterFunc(b.writeOff-time.Since(l.since), func() { b.sendNext(l) })
	}
	joined := l.next
	joined.reads = append(joined.reads, read)
	joined.waiting++
	if len(joined.reads) >= b.policy.size() {
		l.next = nil
		go b.send(joined)
	}
	return joined
}

func (b *batcher) await(joined *batch, read *batchedRead) (*etcdserverpb.RangeResponse, error) {
	select {
	case <-joined.done:
	case <-read.ctx.Done():
		b.abandon(joined, read)
		return nil, read.ctx.Err()
	}
	if read.response == nil && read.err == nil {
		return b.readAlone(read.ctx, read.request, joined.options)
	}
	if joined.served != nil {
		recorderOf(read.ctx).set(*joined.served)
	}
	return read.response, read.err
}

func (b *batcher) abandon(joined *batch, read *batchedRead) {
	b.mutex.Lock()
	defer b.mutex.Unlock()
	read.abandoned = true
	if joined.waiting--; joined.waiting == 0 && joined.cancel != nil {
		joined.cancel()
	}
}

// release ends a lone read's hold on its lane.
func (b *batcher) release(held *lane) {
	b.mutex.Lock()
	defer b.mutex.Unlock()
	if held.next == nil {
		b.remove(held)
	} else {
		go b.sendNext(held)
	}
}

// remove needs the mutex.
func (b *batcher) remove(held *lane) {
	if held.timer != nil {
		held.timer.Stop()
	}
	if b.lanes[held.key] == held {
		delete(b.lanes, held.key)
	}
}

// sendNext takes a lane over from its call, and sends batches until no read waits.
func (b *batcher) sendNext(held *lane) {
	for {
		runtime.Gosched() // The callers that were just answered can join with their next reads.
		b.mutex.Lock()
		next := held.next
		held.next = nil
		b.remove(held)
		if next == nil {
			b.mutex.Unlock()
			return
		}
		held = b.hold(held.key)
		b.mutex.Unlock()
		b.send(next)
	}
}

func (b *batcher) send(leaving *batch) {
	defer close(leaving.done)
	ctx, cancel := context.WithCancel(metadata.NewOutgoingContext(b.ctx, leaving.metadata))
	defer cancel()
	b.mutex.Lock()
	leaving.cancel = cancel
	reads := leaving.reads[:0]
	for _, read := range leaving.reads {
		if !read.abandoned {
			reads = append(reads, read)
		}
	}
	b.mutex.Unlock()

	if len(reads) == 1 {
		reads[0].response, reads[0].err = b.readAlone(reads[0].ctx, reads[0].request, leaving.options)
	}
	if len(reads) <= 1 {
		return
	}
	err := b.transact(ctx, leaving, reads)
	b.mutex.Lock()
	defer b.mutex.Unlock()
	if err == nil {
		for _, read := range reads {
			b.policy.noteRead(read.request.Key, read.response, nil)
		}
	} else if ctx.Err() == nil {
		b.policy.noteFailure(len(reads), err, time.Now())
	}
}

// transact sends the reads through the session's interceptor, which adds the minimum revision now.
func (b *batcher) transact(ctx context.Context, leaving *batch, reads []*batchedRead) error {
	ops := make([]*etcdserverpb.RequestOp, len(reads))
	for i, read := range reads {
		read.opRange.RequestRange, read.op.Request, ops[i] = read.request, &read.opRange, &read.op
	}
	if leaving.key.withoutSession {
		ctx = WithoutSession(ctx)
	}
	ctx, lastServed := Record(ctx)
	response, err := b.remote.Txn(ctx, &etcdserverpb.TxnRequest{Success: ops}, leaving.options...)
	if err != nil {
		return err
	}
	if len(response.Responses) != len(reads) {
		return status.Errorf(codes.Internal, "coppice: %d reads got %d responses", len(reads), len(response.Responses))
	}
	for i, read := range reads {
		if read.response = response.Responses[i].GetResponseRange(); read.response != nil {
			if read.response.Header == nil {
				read.response.Header = new(etcdserverpb.ResponseHeader)
			}
			copyHeader(read.response.Header, response.Header) // An inner header has only the revision.
		}
	}
	served := lastServed()
	leaving.served = &served
	return nil
}

func copyHeader(to, from *etcdserverpb.ResponseHeader) {
	to.ClusterId, to.MemberId = from.GetClusterId(), from.GetMemberId()
	to.Revision, to.RaftTerm = from.GetRevision(), from.GetRaftTerm()
}

// encodeMetadata returns a string that is equal only for equal metadata.
func encodeMetadata(md metadata.MD) string {
	if len(md) == 0 {
		return ""
	}
	keys := make([]string, 0, len(md))
	for key := range md {
		keys = append(keys, key)
	}
	sort.Strings(keys)
	encoded := make([]byte, 0, 128)
	for _, key := range keys {
		for _, value := range md[key] {
			encoded = append(binary.AppendUvarint(encoded, uint64(len(key))), key...)
			encoded = append(binary.AppendUvarint(encoded, uint64(len(value))), value...)
		}
	}
	return string(encoded)
}
