package coppice

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

const (
	retryDelayFirst = 100 * time.Millisecond
	retryDelayLast  = 5 * time.Second
	// A list that exceeds the limit costs the server that many bytes, so it is repeated less often.
	overLimitDelayFirst = time.Second
	overLimitDelayLast  = time.Minute
	// healthyAfter is how long a watch must last for the delays to start again from the first.
	healthyAfter = 5 * time.Second

	openTimeoutFirst = 5 * time.Second
	openTimeoutLast  = 40 * time.Second

	pageKeysFirst    = 32
	pageKeysMax      = 4096
	pageBytes        = 1 << 20
	pageTimeoutFirst = 2 * time.Second
	pageTimeoutLast  = 32 * time.Second
)

var (
	errReplaced     = errors.New("the cluster was replaced")
	errOtherHistory = errors.New("the watch cannot be resumed, because the server names another history")
)

// cacheCallKey marks the context of a cache's own calls, which the session neither checks nor observes.
type cacheCallKey struct{}

// follower is the goroutine that fills a cache, follows its watch and proves its freshness.
type follower struct {
	cache *Cache
	kv    etcdserverpb.KVClient
	watch etcdserverpb.WatchClient
	// history names the history of the cache's contents. If it is empty, the next watch needs a list.
	history  string
	failures int
	// openTimeout doubles while it expires, because an overloaded server gains nothing from new attempts.
	openTimeout time.Duration
}

func (f *follower) run(ctx context.Context) {
	for ctx.Err() == nil {
		err := f.followOneWatch(ctx)
		if ctx.Err() != nil {
			return
		}
		if errors.Is(err, ErrCacheLimit) || isDenied(err) || isReplaced(err) {
			f.cache.empty(err)
		} else {
			f.cache.report(err)
		}
		if f.cache.held == nil || errors.Is(err, rpctypes.ErrCompacted) || errors.Is(err, errOtherHistory) {
			f.history = ""
		}
		sleep(ctx, f.delayAfter(err))
		f.failures++
	}
}

func (f *follower) delayAfter(err error) time.Duration {
	if errors.Is(err, ErrCacheLimit) {
		return backoff(f.failures, overLimitDelayFirst, overLimitDelayLast)
	}
	delay := backoff(f.failures, retryDelayFirst, retryDelayLast)
	if f.history == "" { // A whole fleet may be about to list.
		delay += between(0, lesser(f.cache.maxAge, retryDelayLast))
	}
	return delay
}

// followOneWatch returns why the watch has ended, or could not begin.
func (f *follower) followOneWatch(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var start int64
	if f.history != "" {
		start = f.cache.held.header.Revision + 1
	}
	watch, err := openWatch(ctx, cancel, f.watch, f.cache.keys, start, f.openTimeout)
	if err == errOpenTimeout {
		f.openTimeout = lesser(2*f.openTimeout, openTimeoutLast)
	}
	if err != nil {
		return err
	}
	f.openTimeout = openTimeoutFirst
	if f.cache.held != nil {
		if err := f.checkCluster(&f.cache.held.header, watch.created); err != nil {
			return err
		}
	}
	if start == 0 {
		err = f.list(ctx, watch.created, watch.history != "")
	} else if watch.history != f.history {
		if err = errOtherHistory; watch.created.Revision < start-1 {
			err = lacksRevision(watch.created.Revision, start-1)
		}
	}
	if err != nil {
		return err
	}
	began := time.Now()
	err = f.follow(ctx, watch)
	if f.history = watch.history; time.Since(began) > healthyAfter {
		f.failures = 0
	}
	return err
}

// follow applies the watch's responses, and runs the proofs. No proof outlives its watch.
func (f *follower) follow(ctx context.Context, watch *cacheWatch) error {
	held := f.cache.held
	prover := newProver(f.cache.maxAge, instantOf(time.Now()))
	answers := make(chan proof, 1)
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		var err error
		select {
		case result := <-watch.responses:
			err = f.take(watch, result)
		case answer := <-answers:
			err = f.takeAnswer(prover, answer)
		case <-f.cache.floor.raised:
		case <-timer.C:
		case <-ctx.Done():
			err = ctx.Err()
		}
		if err != nil {
			return err
		}
		if f.cache.floor.lost.Load() {
			return fmt.Errorf("%w: a write had an older revision than the cache", errReplaced)
		}
		next := prover.step(instantOf(time.Now()), held.header.Revision, f.cache.floor.revision.Load())
		if next.stalled {
			return fmt.Errorf("the watch has stalled at revision %d", held.header.Revision)
		}
		if next.proven != nil {
			f.cache.prove(next.proven.since, next.proven.roundTrip)
		}
		if next.readRevision {
			go func(minimum int64) { answers <- f.readRevision(ctx, minimum) }(held.header.Revision)
		}
		if next.requestProgress {
			watch.requestProgress()
		}
		timer.Reset(next.wakeIn) // An extra wake-up by the timer's earlier setting is harmless.
	}
}

func (f *follower) take(watch *cacheWatch, result watchResult) error {
	if result.err != nil {
		watch.noteHistory(result.trailer)
		return result.err
	}
	if err := f.checkCluster(&f.cache.held.header, result.response.Header); err != nil {
		return err
	}
	return f.cache.apply(result.response)
}

func (f *follower) takeAnswer(prover *prover, answer proof) error {
	if answer.err == nil {
		answer.err = f.checkCluster(&f.cache.held.header, answer.header)
	}
	if isDenied(answer.err) || isReplaced(answer.err) {
		return answer.err
	}
	if answer.err != nil {
		f.cache.report(fmt.Errorf("cannot read the current revision: %w", answer.err))
	}
	prover.takeAnswer(instantOf(time.Now()), answer)
	return nil
}

// readRevision makes the read of a proof. Its key also checks the right to read the prefix.
func (f *follower) readRevision(ctx context.Context, minimum int64) proof {
	bound, began := proofBound(f.cache.maxAge), time.Now()
	ctx, cancel := context.WithTimeout(ctx, lesser(greater(f.cache.maxAge, time.Second), retryDelayLast))
	defer cancel()
	ctx = metadata.AppendToOutgoingContext(Bounded(ctx, bound), minRevisionKey, strconv.FormatInt(minimum, 10))
	response, err := f.kv.Range(ctx, &etcdserverpb.RangeRequest{Key: f.cache.keys.key, CountOnly: true},
		grpc.WaitForReady(true))
	if revision := response.GetHeader().GetRevision(); err == nil && revision < minimum { // etcd ignores the minimum.
		err = lacksRevision(revision, minimum)
	}
	return proof{since: instantOf(began.Add(-bound)), roundTrip: time.Since(began), header: response.GetHeader(), err: err}
}

// list replaces the cache's contents with the keys at the watch's start. A later revision could be
// one that the watch's node never gets, because it follows a rollback. The watch is not read meanwhile.
func (f *follower) list(ctx context.Context, created *etcdserverpb.ResponseHeader, atCoppice bool) error {
	listed := &snapshot{atCoppice: atCoppice, changed: created.GetRevision()}
	copyHeader(&listed.header, created)
	request := &etcdserverpb.RangeRequest{Key: f.cache.keys.key, RangeEnd: f.cache.keys.end, Limit: pageKeysFirst,
		Revision: listed.changed}
	for {
		page, err := f.readPage(ctx, request)
		if err != nil {
			return fmt.Errorf("cannot list the prefix: %w", err)
		}
		if err := f.checkCluster(created, page.Header); err != nil {
			return err
		}
		before := listed.bytes
		for _, kv := range page.Kvs {
			listed.put(kv)
		}
		if unlisted := page.Count - int64(len(page.Kvs)); listed.bytes+unlisted*keyOverheadBytes > f.cache.limit {
			return f.cache.overLimit()
		}
		if !page.More || len(page.Kvs) == 0 {
			f.cache.load(listed)
			return nil
		}
		request.Key = append(clone(page.Kvs[len(page.Kvs)-1].Key), 0)
		request.Limit = lesser(1+pageBytes*int64(len(page.Kvs))/(listed.bytes-before), pageKeysMax)
	}
}

// readPage repeats a read that times out, or one hung endpoint would fail every list of many pages.
// It also repeats one that is refused for now, or a rate limit would fail every list at the same page.
func (f *follower) readPage(ctx context.Context, request *etcdserverpb.RangeRequest) (*etcdserverpb.RangeResponse, error) {
	// The header needs some room. Keys take less in a message than they count in the cache.
	bytesMax := int(lesser(f.cache.limit, math.MaxInt32-keyOverheadBytes)) + keyOverheadBytes
	for timeout, refusals := pageTimeoutFirst, 0; ; timeout = lesser(2*timeout, pageTimeoutLast) {
		attempt, cancel := context.WithTimeout(Linearizable(ctx), timeout)
		page, err := f.kv.Range(attempt, request, grpc.WaitForReady(true), grpc.MaxCallRecvMsgSize(bytesMax))
		cancel()
		if status.Code(err) == codes.ResourceExhausted && strings.Contains(err.Error(), "larger than max") {
			return nil, f.cache.overLimit()
		}
		if status.Code(err) == codes.ResourceExhausted && ctx.Err() == nil {
			f.cache.report(fmt.Errorf("cannot list the prefix: %w", err))
			sleep(ctx, backoff(refusals, retryDelayFirst, retryDelayLast))
			refusals++
			request.Limit = greater(request.Limit/2, 1) // The server may lack the memory for this page.
		} else if status.Code(err) != codes.DeadlineExceeded || timeout >= pageTimeoutLast || ctx.Err() != nil {
			return page, err
		}
	}
}

func (f *follower) checkCluster(known, got *etcdserverpb.ResponseHeader) error {
	if f.cache.session.sharesRevisions(known.GetClusterId(), got.GetClusterId()) {
		return nil
	}
	return fmt.Errorf("%w: cluster %x answered instead of %x", errReplaced, got.GetClusterId(), known.GetClusterId())
}

func lacksRevision(current, cached int64) error {
	return fmt.Errorf("%w: it is at revision %d, and the cache at %d", errReplaced, current, cached)
}

// isDenied reports that the client has no right to read the prefix.
func isDenied(err error) bool {
	return mentions(err, rpctypes.ErrPermissionDenied, rpctypes.ErrUserEmpty, rpctypes.ErrAuthFailed,
		rpctypes.ErrInvalidAuthToken)
}

// isReplaced reports that the cluster is not the one that the cache's contents came from.
func isReplaced(err error) bool {
	return errors.Is(err, errReplaced) || mentions(err, rpctypes.ErrFutureRev) || status.Code(err) == codes.FailedPrecondition
}

// mentions compares text, because that is all that a canceled watch has.
func mentions(err error, causes ...error) bool {
	for _, cause := range causes {
		if err != nil && strings.Contains(err.Error(), strings.TrimPrefix(cause.Error(), "etcdserver: ")) {
			return true
		}
	}
	return false
}
