package coppice

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

var (
	anyAge      = Serializable(background)
	errStopping = status.Error(codes.Unavailable, "the node is stopping")
)

// cacheRig has a loaded cache of /p/ at a fakeServer, where /p/a is 1.
type cacheRig struct {
	*testing.T
	fake    *fakeServer
	session *Session
	client  *clientv3.Client
	cache   *Cache
}

const (
	oftenProven = 20 * time.Millisecond
	provenOnce  = time.Hour
)

func newCacheRig(t *testing.T, maxAge time.Duration, history string, options ...Option) *cacheRig {
	t.Parallel()
	r := &cacheRig{T: t, fake: startFake(t), session: new(Session)}
	r.fake.write("/p/a", "1")
	r.fake.set(func() { r.fake.history = history })
	r.client = r.fake.connect(t, r.session, append(options, WithCache("/p/", maxAge))...)
	r.cache = loaded(r.client, "/p/")
	return r
}

func loaded(client *clientv3.Client, prefix string) *Cache {
	ctx, cancel := context.WithTimeout(background, patience)
	defer cancel()
	return must(CacheOf(client, prefix), CacheOf(client, prefix).Wait(ctx))
}

// fetch returns the values that a read finds and its source, such as "1 2 from cache", or its error.
func fetch(ctx context.Context, kv clientv3.KV, key string, options ...clientv3.OpOption) (text string) {
	ctx, served := Record(ctx)
	response, err := kv.Get(ctx, key, options...)
	if err != nil {
		return err.Error()
	}
	for _, kv := range response.Kvs {
		text += string(kv.Value) + " "
	}
	if served().Consistency == "cache" {
		return text + "from cache"
	}
	return text + "from server"
}

func (r *cacheRig) expect(want string, ctx context.Context, key string, options ...clientv3.OpOption) {
	r.Helper()
	if got := fetch(ctx, r.client, key, options...); got != want {
		md, _ := metadata.FromOutgoingContext(ctx)
		r.Errorf("reading %q with %v: got %q instead of %q", key, md, got, want)
	}
}

func (r *cacheRig) await(want string, ctx context.Context, key string) {
	r.Helper()
	eventually(r.T, key+" is "+want, func() bool { return fetch(ctx, r.client, key) == want })
}

func (r *cacheRig) freezeWatch() { r.fake.set(func() { r.fake.watchLimit = r.fake.revision }) }
func (r *cacheRig) thawWatch()   { r.fake.set(func() { r.fake.watchLimit = 0 }) }

func with(ctx context.Context, pairs ...string) context.Context {
	return metadata.AppendToOutgoingContext(ctx, pairs...)
}

func TestOnlyReadsThatAllowItUseTheCache(t *testing.T) {
	r, hour := newCacheRig(t, provenOnce, ""), Bounded(background, time.Hour)
	for _, ctx := range []context.Context{anyAge, hour, WithoutSession(hour), with(hour, "trace", "1"),
		with(anyAge, "coppice_consistency", "bounded", "coppice_max_staleness", "2h, 1h"), with(hour, minRevisionKey, "7/2"),
		clientv3.WithRequireLeader(anyAge)} {
		r.expect("1 from cache", ctx, "/p/a")
	}
	r.expect("1 from cache", background, "/p/a", clientv3.WithSerializable())
	for _, ctx := range []context.Context{Linearizable(background), Leased(background), with(hour, consistencyKey, "leased"),
		with(hour, "token", "other"), with(hour, "authorization", "other"), with(hour, "coppice-typo", "1"),
		with(anyAge, maxStalenessKey, "1h"), with(background, maxStalenessKey, "1h"), Bounded(background, -time.Second),
		with(hour, minRevisionKey, "latest"), with(hour, minRevisionKey, "8/1", minRevisionKey, "7/1")} {
		r.expect("1 from server", ctx, "/p/a", clientv3.WithSerializable())
	}
	r.expect("1 from server", background, "/p/a")
	r.expect("1 from server", anyAge, "/p/a", clientv3.WithRev(2))
	r.expect("1 from server", anyAge, "/p/", clientv3.WithFromKey())
	r.expect("1 from server", anyAge, "/p", clientv3.WithPrefix())
	r.expect("1 from server", anyAge, "/p/", clientv3.WithFirstCreate()...)
	r.expect("1 from server", anyAge, "/p/", append(clientv3.WithLastRev(), clientv3.WithMaxModRev(9))...)
	r.expect("from server", anyAge, "/p/6d728503cee13c3d")
	r.expect("from server", anyAge, "/p0")
	for _, ctx := range []context.Context{Bounded(background, 0), with(hour, maxStalenessKey, "1m"),
		with(anyAge, minRevisionKey, "3"), with(anyAge, minRevisionKey, "8/1")} {
		r.expect("1 from server", ctx, "/p/a")
	}
	if stats := r.cache.Stats(); stats.Hits != 8 || stats.Misses != 4 || stats.Lists != 1 || stats.Bytes != 133 {
		t.Errorf("got %+v", stats)
	}
	canceled, cancel := context.WithCancel(anyAge)
	cancel()
	r.expect("context canceled", canceled, "/p/a")
}

func TestAnswersThatVaryAtEtcdComeFromTheServer(t *testing.T) {
	for history, want := range map[string]string{"": "1 1 from server", "h1": "1 1 from cache"} {
		history, want := history, want
		t.Run(want, func(t *testing.T) {
			r := newCacheRig(t, provenOnce, history)
			r.fake.write("/p/b", "1")
			r.await("1 from cache", anyAge, "/p/b")
			r.expect(want, anyAge, "/p/", clientv3.WithPrefix(), clientv3.WithSort(clientv3.SortByValue, clientv3.SortDescend))
		})
	}
}

func TestAProofIncludesTheBoundOfItsRead(t *testing.T) {
	r := newCacheRig(t, provenOnce, "")
	ctx, served := Record(anyAge)
	header := must(r.client.Get(ctx, "/p/a")).Header
	if got := served(); got.By != "ab" || got.Staleness < 12*time.Minute || got.Staleness > 13*time.Minute ||
		header.Revision != 2 || header.ClusterId != 7 {
		t.Fatalf("got %+v and %v", got, header)
	}
}

func TestProgressAloneProvesNothing(t *testing.T) {
	for name, cutOff := range map[string]func(*cacheRig){
		"reads fail":          func(r *cacheRig) { r.fake.failReads(rpctypes.ErrGRPCRequestTooManyRequests) },
		"only the watch lags": func(r *cacheRig) {},
	} {
		cutOff := cutOff
		t.Run(name, func(t *testing.T) {
			r := newCacheRig(t, oftenProven, "")
			r.freezeWatch()
			cutOff(r)
			r.fake.write("/p/a", "2")
			written, before := time.Now(), r.fake.state().progress
			r.cache.floor.raise(3) // This makes the cache request progress in both cases.
			eventually(t, "progress was reported", func() bool { return r.fake.state().progress > before+4 })
			if got := fetch(WithoutSession(Bounded(background, time.Since(written))), r.client, "/p/a"); got == "1 from cache" {
				t.Error("a bounded read missed the write")
			}
			r.expect("1 from cache", WithoutSession(anyAge), "/p/a")
			r.fake.failReads(nil)
			r.thawWatch()
			r.await("2 from cache", Bounded(background, time.Since(written)), "/p/a")
		})
	}
}

func TestTheHeaderOfEventsDoesNotAdvanceTheCache(t *testing.T) {
	r := newCacheRig(t, provenOnce, "")
	r.freezeWatch()
	first := r.fake.write("/p/a", "2")
	r.fake.write("/p/a", "3")
	r.fake.set(func() { r.fake.watchLimit = first })
	r.await("2 from cache", anyAge, "/p/a")
	if got := must(r.client.Get(anyAge, "/p/a")).Header.Revision; got != first {
		t.Fatal("the cache is at revision", got)
	}
}

func TestTimeAsleepAgesTheProof(t *testing.T) {
	r := newCacheRig(t, provenOnce, "")
	r.cache.update(func() { r.cache.held.proven.wallNs -= int64(2 * time.Hour) })
	r.expect("1 from server", Bounded(background, time.Hour), "/p/a")
	r.expect("1 from server", clientv3.WithRequireLeader(anyAge), "/p/a")
	r.cache.update(func() { r.cache.held.proven.wallNs += int64(9 * time.Hour) }) // The clock was set back.
	r.expect("1 from server", Bounded(background, time.Minute), "/p/a")
}

func TestACacheBelowItsFloorMissesUntilItCatchesUp(t *testing.T) {
	r := newCacheRig(t, provenOnce, "")
	other := r.fake.connect(t, r.session)
	r.freezeWatch()
	must(other.Put(background, "/elsewhere", "1"))
	must(other.Get(background, "/elsewhere"))
	must(other.Get(background, "/p/a"))
	r.expect("1 from cache", anyAge, "/p/a")
	must(other.Put(background, "/p/a", "2"))
	r.expect("2 from server", anyAge, "/p/a")
	r.expect("1 from cache", WithoutSession(anyAge), "/p/a")
	r.thawWatch()
	r.await("2 from cache", anyAge, "/p/a")
}

func TestAReadBelowTheFloorWaitsForProgress(t *testing.T) {
	r := newCacheRig(t, provenOnce, "")
	r.cache.update(func() { r.cache.lag = lag{target: 1000, until: time.Now().Add(patience)} })
	for i := 0; i < 5; i++ {
		r.fake.write("/elsewhere", "1")
		r.expect("from server", background, "/p/absent")
		r.expect("from cache", anyAge, "/p/absent")
	}
}

func TestACachedReadAdvancesTheSessionToTheLastChange(t *testing.T) {
	r := newCacheRig(t, oftenProven, "")
	changed, latest := r.fake.write("/p/a", "2"), r.fake.write("/elsewhere", "1")
	eventually(t, "the cache has the latest revision", func() bool {
		r.cache.mutex.RLock()
		defer r.cache.mutex.RUnlock()
		return r.cache.held.header.Revision == latest
	})
	if seen := r.session.minimum(background); seen.revision != 0 {
		t.Error("the cache's own calls advanced the session to", seen)
	}
	overlapping, apart := r.session.addFloor(prefixRange("/")), r.session.addFloor(prefixRange("/q/"))
	r.expect("2 from cache", anyAge, "/p/a")
	if seen := r.session.minimum(background); seen.position != (position{7, changed}) ||
		overlapping.revision.Load() != changed || apart.revision.Load() != 0 {
		t.Error("the session is at", seen, "with floors", overlapping.revision.Load(), apart.revision.Load())
	}
}

func TestACachedReadReachesTheStartOfAWatch(t *testing.T) {
	r := newCacheRig(t, provenOnce, "")
	r.freezeWatch()
	r.fake.write("/p/a", "2")
	receive(t, r.client.Watch(with(background, "stream", "1"), "/q/", clientv3.WithPrefix(), clientv3.WithCreatedNotify()))
	r.expect("1 from cache", anyAge, "/p/a")
	receive(t, r.client.Watch(with(background, "stream", "2"), "/p/a", clientv3.WithCreatedNotify()))
	r.expect("2 from server", anyAge, "/p/a")
}

func TestABrokenWatchResumesOnlyInTheSameHistory(t *testing.T) {
	for name, c := range map[string]struct {
		header, trailer, next string
		ending                any
		lists                 uint64
	}{
		"the same name":       {"h1", "", "h1", errStopping, 1},
		"the trailer's name":  {"h1", "h2", "h2", errStopping, 1},
		"an outdated name":    {"h1", "h2", "h1", errStopping, 2},
		"another name":        {"h1", "", "h2", errStopping, 2},
		"a name that is gone": {"h1", "", "", errStopping, 2},
		"no names":            {"", "", "", errStopping, 2},
		"a compaction":        {"h1", "", "h1", &etcdserverpb.WatchResponse{Canceled: true, CompactRevision: 3}, 2},
	} {
		c := c
		t.Run(name, func(t *testing.T) {
			r := newCacheRig(t, oftenProven, c.header)
			r.freezeWatch()
			r.fake.write("/p/a", "2")
			r.fake.set(func() { r.fake.trailerHistory, r.fake.history, r.fake.ending = c.trailer, c.next, c.ending })
			eventually(t, "the watch is back", func() bool { return r.fake.state().watches > 1 })
			r.thawWatch()
			r.await("2 from cache", Bounded(background, time.Hour), "/p/a")
			if stats := r.cache.Stats(); stats.Lists != c.lists {
				t.Errorf("got %+v", stats)
			}
		})
	}
}

func TestALostRightOrClusterEmptiesTheCache(t *testing.T) {
	for name, fault := range map[string]func(*fakeServer){
		"a canceled watch": func(f *fakeServer) {
			f.ending = &etcdserverpb.WatchResponse{Canceled: true, CancelReason: rpctypes.ErrGRPCPermissionDenied.Error()}
		},
		"a denied proof": func(f *fakeServer) {
			f.intercept = func(context.Context, []*etcdserverpb.RangeRequest, bool) error {
				return rpctypes.ErrGRPCPermissionDenied
			}
		},
		"a node that switches": func(f *fakeServer) { f.ending = status.Error(codes.FailedPrecondition, "replaced") },
		"another cluster ID":   func(f *fakeServer) { f.cluster++ },
		"a lower revision":     func(f *fakeServer) { f.revision, f.log = 1, nil },
	} {
		fault := fault
		t.Run(name, func(t *testing.T) {
			r, changes := newCacheRig(t, oftenProven, "h1"), make(chan Change, 10)
			r.cache.OnChange(func(change Change) { changes <- change })
			r.fake.set(func() { fault(r.fake) })
			if change := receive(t, changes); !change.Reloaded || change.Revision != 0 {
				t.Fatal("got", change)
			}
			r.fake.failReads(nil)
			r.fake.write("/p/a", "2")
			r.await("2 from cache", anyAge, "/p/a")
		})
	}
}

func TestAWriteAtARevisionThatTheCacheHadPassedEmptiesIt(t *testing.T) {
	r, changes := newCacheRig(t, provenOnce, "h1"), make(chan Change, 10)
	r.cache.OnChange(func(change Change) { changes <- change })
	r.fake.set(func() { r.fake.revision, r.fake.log = 1, nil })
	must(r.client.Put(background, "/p/a", "2"))
	if got := fetch(anyAge, r.client, "/p/a"); !strings.HasPrefix(got, "2 ") {
		t.Fatal("got", got)
	}
	if change := receive(t, changes); !change.Reloaded || change.Revision != 0 {
		t.Fatal("got", change)
	}
	r.await("2 from cache", anyAge, "/p/a")
}

func TestASessionOfAnotherClusterGetsNoHits(t *testing.T) {
	r := newCacheRig(t, provenOnce, "")
	r.session.observe(&etcdserverpb.ResponseHeader{ClusterId: 8, Revision: 1})
	if _, err := r.client.Get(anyAge, "/p/a"); status.Code(err) != codes.FailedPrecondition {
		t.Fatal("got", err)
	}
}

func TestACacheBeyondItsLimitStepsAsideAndRecovers(t *testing.T) {
	r, large := newCacheRig(t, oftenProven, "", WithCacheLimit(1000)), strings.Repeat("x", 2000)
	r.fake.write("/p/large", large)
	eventually(t, "the limit is reported", func() bool { return errors.Is(r.cache.Stats().Err, ErrCacheLimit) })
	r.expect("1 from server", anyAge, "/p/a")
	late := CacheOf(r.fake.connect(t, new(Session), WithCache("/p/", time.Second), WithCacheLimit(1000)), "/p/")
	for _, cache := range []*Cache{r.cache, late} {
		if err := cache.Wait(background); !errors.Is(err, ErrCacheLimit) || cache.Stats().Bytes != 0 {
			t.Errorf("got %v and %+v", err, cache.Stats())
		}
	}
	r.fake.write("/p/large", "")
	r.await("1 from cache", anyAge, "/p/a")
}

func TestAListIsPagedAtTheWatchsStart(t *testing.T) {
	t.Parallel()
	fake := startFake(t)
	for i := 0; i < 100; i++ {
		fake.write(fmt.Sprint("/p/", i), "old")
	}
	fake.set(func() {
		fake.watchLimit = fake.revision
		fake.intercept = func(_ context.Context, reads []*etcdserverpb.RangeRequest, _ bool) error {
			if !reads[0].CountOnly {
				fake.write("/p/0", "new", "/p/99", "new")
			}
			return nil
		}
	})
	client := fake.connect(t, new(Session), WithCache("/p/", time.Hour))
	eventually(t, "the prefix is listed", func() bool { return CacheOf(client, "/p/").Stats().Lists > 0 })
	pages := fake.state().revision - 101
	if got := fetch(anyAge, client, "/p/", clientv3.WithPrefix()); got != strings.Repeat("old ", 100)+"from cache" || pages < 2 {
		t.Error("got", got, "in", pages, "pages")
	}
	if got := fetch(Bounded(background, time.Hour), client, "/p/0"); got != "new from server" {
		t.Error("a cache without a proof gave", got)
	}
}

func TestARefusedPageDoesNotRestartTheList(t *testing.T) {
	t.Parallel()
	fake := startFake(t)
	for i := 0; i < 100; i++ {
		fake.write(fmt.Sprint("/p/", i), "1")
	}
	var laterPages atomic.Int32
	fake.set(func() {
		fake.intercept = func(_ context.Context, reads []*etcdserverpb.RangeRequest, _ bool) error {
			if string(reads[0].Key) != "/p/" && laterPages.Add(1) <= 2 {
				return status.Error(codes.ResourceExhausted, `coppice: rate limit "a" exceeded`)
			}
			return nil
		}
	})
	stats := loaded(fake.connect(t, new(Session), WithCache("/p/", oftenProven)), "/p/").Stats()
	if watches := fake.state().watches; watches != 1 || stats.Err != nil {
		t.Errorf("got %d watches and %+v", watches, stats)
	}
}

func TestChangesAreWholeRevisionsAndReadable(t *testing.T) {
	r, seen := newCacheRig(t, provenOnce, ""), make(chan string)
	r.cache.OnChange(func(change Change) {
		for _, event := range change.Events {
			event.Kv.Key[1] = 'x' // The callback owns its argument.
		}
		seen <- fmt.Sprint(change.Revision, len(change.Events), change.Reloaded, " ", fetch(anyAge, r.client, "/p/", clientv3.WithPrefix()))
	})
	r.cache.OnChange(func(Change) { t.Error("a callback ran after its stop") })()
	r.freezeWatch()
	r.fake.write("/p/a", "", "/p/b", "2")
	r.fake.write("/p/c", "3")
	r.thawWatch()
	for _, want := range []string{"3 2 false 2 3 from cache", "4 1 false 2 3 from cache"} {
		if got := receive(t, seen); got != want {
			t.Error("got", got, "instead of", want)
		}
	}
}

func TestASlowCallbackGetsAReloadAndDelaysNoRead(t *testing.T) {
	r, changes := newCacheRig(t, provenOnce, "", WithCacheLimit(1000)), make(chan Change)
	r.cache.OnChange(func(change Change) { changes <- change })
	var last int64
	for i := 0; i < 50; i++ {
		last = r.fake.write("/p/a", fmt.Sprint(i))
	}
	r.await("49 from cache", anyAge, "/p/a")
	calls, reloaded := 0, false
	for change := (Change{}); change.Revision != last; calls++ {
		change = receive(t, changes)
		reloaded = reloaded || change.Reloaded
	}
	if !reloaded || calls > 6 {
		t.Fatal(calls, "changes were kept; reloaded:", reloaded)
	}
}

func TestCallersGetCopies(t *testing.T) {
	r := newCacheRig(t, provenOnce, "")
	r.fake.write("/p/b", "2")
	r.await("2 from cache", anyAge, "/p/b")
	want := describe(must(r.client.Get(anyAge, "/p/", clientv3.WithPrefix())))
	response := must(r.client.Get(anyAge, "/p/", clientv3.WithPrefix()))
	for _, kv := range response.Kvs {
		kv.Key[0], kv.Value[0], kv.Version, response.Header.Revision = 'x', 'x', 9, 9
	}
	if got := describe(must(r.client.Get(anyAge, "/p/", clientv3.WithPrefix()))); got != want {
		t.Fatal(want, "became", got)
	}
}

func TestInvalidOptionsAreRefused(t *testing.T) {
	for want, options := range map[string][]Option{"maximum age": {WithCache("/p/", 500)}, "limit": {WithCacheLimit(0)},
		"two caches": {WithCache("/p/", time.Second), WithCache("/p/", time.Minute)}} {
		if _, err := New(clientv3.Config{}, options...); !strings.Contains(fmt.Sprint(err), want) {
			t.Error("expected", want, "in", err)
		}
	}
}

// This test is not parallel, so the goroutines of other tests have ended or not begun.
func TestClosingTheClientEndsItsCaches(t *testing.T) {
	fake, session := startFake(t), new(Session)
	client := fake.connect(t, session, WithCache("", oftenProven), WithCache("denied", oftenProven))
	cache := loaded(client, "")
	cache.OnChange(func(Change) {})
	if err := CacheOf(client, "denied").Wait(background); !isDenied(err) || CacheOf(client, "other") != nil {
		t.Error("got", err)
	}
	client.Close()
	ctx, cancel := context.WithTimeout(anyAge, 50*time.Millisecond) // etcd's client would retry for seconds.
	defer cancel()
	if _, err := client.Get(ctx, "a"); err == nil || cache.Wait(background) == nil {
		t.Error("a closed client still serves")
	}
	eventually(t, "the goroutines have ended", func() bool {
		stacks := make([]byte, 1<<20)
		return !regexp.MustCompile(`coppice\.(startCache|\(\*(Cache|follower|cacheWatch)\))`).Match(stacks[:runtime.Stack(stacks, true)])
	})
	if floors := session.observe(nil); len(floors) != 0 {
		t.Error("the session keeps", floors)
	}
}
