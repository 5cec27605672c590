package main

import (
	"context"
	"encoding/binary"
	"fmt"
	"math/rand"
	"strconv"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
)

const (
	podPrefix     = "/registry/pods/"
	hotPrefix     = podPrefix + "ns-0000/" // its pods are large, often written, and watched
	configPrefix  = "/config/"             // marked for read leases
	namespaceKeys = 1000
	hotKeys       = 100
	configKeys    = 4
	podBytes      = 100
	hotPodBytes   = 4 << 10
	maxStaleness  = 200 * time.Millisecond
	leaseTTL      = 5
	patience      = 5 * time.Minute // for what must happen eventually, across any faults
)

// A workload is the clients of a cluster. Most of them stay with one node, so that a node that
// comes back from a fault finds requests waiting.
type workload struct {
	nodes    []*node
	tenants  []*tenant
	root     *node // connected to all nodes
	check    *checker
	keys     int
	seeds    *rand.Rand  // only for the main goroutine
	quiet    atomic.Bool // writes and reads of history are suspended
	storming atomic.Bool // compactions are suspended
	dial     func(endpoints []string, options ...grpc.DialOption) *clientv3.Client
	written  atomic.Uint64
	watched  []atomic.Int64 // the revision through which each node's informer is complete
}

func podKey(i int) string { return fmt.Sprintf("%sns-%04d/pod-%07d", podPrefix, i/namespaceKeys, i) }

func configKey(rng *rand.Rand) string { return configPrefix + strconv.Itoa(rng.Intn(configKeys)) }

func pick(rng *rand.Rand, nodes []*node) *node { return nodes[rng.Intn(len(nodes))] }

func withMetadata(pairs ...string) context.Context {
	return metadata.AppendToOutgoingContext(context.Background(), pairs...)
}

// value returns a value that no other write has. Large ones compress well.
func (w *workload) value(rng *rand.Rand, size int) []byte {
	value := make([]byte, size)
	binary.BigEndian.PutUint64(value, w.written.Add(1))
	rng.Read(value[8 : 40+size/32])
	return value
}

func (w *workload) newRand() *rand.Rand { return rand.New(rand.NewSource(w.seeds.Int63())) }

// every repeats a step for ever, with pauses of `pause` on average.
func (w *workload) every(pause time.Duration, step func(*rand.Rand)) {
	rng := w.newRand()
	go func() {
		for {
			time.Sleep(time.Duration((0.5 + rng.Float64()) * float64(pause)))
			step(rng)
		}
	}()
}

func (w *workload) unlessQuiet(pause time.Duration, step func(*rand.Rand)) {
	w.every(pause, func(rng *rand.Rand) {
		if !w.quiet.Load() {
			step(rng)
		}
	})
}

func (w *workload) start() {
	for i, n := range w.nodes {
		i, n := i, n
		w.unlessQuiet(150*time.Millisecond, func(rng *rand.Rand) { w.update(n, w.keys, rng) })
		w.unlessQuiet(3*time.Second, func(rng *rand.Rand) {
			n.list("lists", directoryOf(podKey(rng.Intn(2)*rng.Intn(w.keys))), pageKeys)
		})
		w.startReaders(n)
		w.every(100*time.Millisecond, func(*rand.Rand) { w.inform(n, &w.watched[i]) })
	}
	for _, t := range w.tenants {
		w.startTenant(t)
	}
	w.unlessQuiet(time.Second, func(rng *rand.Rand) { pick(rng, w.nodes).put(configKey(rng), w.value(rng, podBytes)) })
	w.unlessQuiet(2*time.Minute, func(rng *rand.Rand) { pick(rng, w.nodes).list("full lists", podPrefix, 10*pageKeys) })
	for i := 0; i < 3; i++ {
		w.every(time.Second, func(rng *rand.Rand) { w.contend(pick(rng, w.nodes), rng) })
		w.every(time.Second, func(rng *rand.Rand) { w.outliveLease(pick(rng, w.nodes), rng) })
	}
	for i := 0; i < 2; i++ {
		w.unlessQuiet(time.Second, w.contendImpatiently)
	}
	w.unlessQuiet(2*time.Second, w.rotateLeases())
	previous := w.check.modelRevision()
	w.unlessQuiet(30*time.Second, func(*rand.Rand) { // like Kubernetes, it keeps one interval of history
		if w.storming.Load() {
			return
		}
		w.compact(previous)
		previous = w.check.modelRevision()
	})
}

func (w *workload) startReaders(n *node) {
	const pause = 250 * time.Millisecond
	w.every(pause, func(rng *rand.Rand) {
		n.get(context.Background(), "linearizable reads", podKey(rng.Intn(w.keys)), w.check.floor())
	})
	w.every(pause, func(rng *rand.Rand) {
		n.get(withMetadata("coppice-consistency", "leased"), "leased reads", configKey(rng), w.check.floor())
	})
	w.every(pause-maxStaleness, func(rng *rand.Rand) {
		floor := w.check.floor()
		time.Sleep(maxStaleness)
		ctx := withMetadata("coppice-consistency", "bounded", "coppice-max-staleness", maxStaleness.String())
		n.get(ctx, "bounded reads", podKey(rng.Intn(hotKeys)), floor)
	})
	w.every(pause, func(rng *rand.Rand) {
		floor := w.check.floor() * rng.Int63n(2) // half of them belong to a session
		ctx := withMetadata("coppice-consistency", "serializable", "coppice-min-revision", strconv.FormatInt(floor, 10))
		n.get(ctx, "serializable reads", podKey(rng.Intn(hotKeys)), floor)
	})
}

// update reads one of the first `keys` pods, and then creates, replaces or deletes it unless it has changed.
func (w *workload) update(n *node, keys int, rng *rand.Rand) error {
	index, size := rng.Intn(hotKeys), hotPodBytes
	if rng.Intn(4) == 0 {
		index, size = rng.Intn(keys), podBytes
	}
	mod, err := n.get(context.Background(), "linearizable reads", podKey(index), w.check.floor())
	if err != nil {
		return err
	}
	m := mutation{key: podKey(index), value: w.value(rng, size), expect: mod}
	if mod != 0 && index < hotKeys && rng.Intn(10) == 0 {
		m.value = nil
	}
	_, err = n.commit([]mutation{m})
	if rng.Intn(20) == 0 { // a controller with an outdated cache
		n.commit([]mutation{{key: m.key, value: w.value(rng, size), expect: mod}})
	}
	return err
}

// inform lists and then watches, like a Kubernetes informer, until the watch ends. etcd's client
// resumes the watch by itself when the node restarts.
func (w *workload) inform(n *node, through *atomic.Int64) {
	if through.Load() == 0 {
		revision, err := n.list("lists", hotPrefix, pageKeys)
		if err != nil {
			return
		}
		through.Store(revision)
	}
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	for response := range n.client.Watch(ctx, n.inside(hotPrefix), clientv3.WithRange(n.prefixEnd(hotPrefix)),
		clientv3.WithPrevKV(), clientv3.WithRev(through.Load()+1)) {
		if response.CompactRevision != 0 {
			w.check.reportedCompacted(n.name, through.Swap(0)+1)
			w.check.count("compacted watches")
		}
		if n.failed(response.Err()) {
			return
		}
		var events []event
		for _, e := range response.Events {
			n.expand(e.Kv, e.PrevKv)
			events = append(events, eventOf(e.Kv, e.PrevKv))
		}
		if len(events) > 0 {
			w.check.watched(n.name, hotPrefix, through.Swap(events[len(events)-1].mod), events)
		}
	}
}

// follow feeds the checker from one node, until that is silent for a while or its turn is over.
func (w *workload) follow(n *node) {
	const silence, turn = 2 * time.Second, 10 * time.Second
	ctx, cancel := context.WithTimeout(context.Background(), turn)
	defer cancel()
	silent := time.AfterFunc(silence, cancel)
	defer silent.Stop()
	for response := range n.client.Watch(ctx, "/", clientv3.WithPrefix(), clientv3.WithRev(w.check.modelRevision()+1)) {
		if response.CompactRevision != 0 {
			w.check.reportedCompacted(n.name, w.check.modelRevision()+1)
		}
		var changes []change
		for i, e := range response.Events {
			changes = append(changes, changeOf(e.Kv))
			if i+1 == len(response.Events) || response.Events[i+1].Kv.ModRevision != e.Kv.ModRevision {
				w.check.commit(changes, time.Now())
				changes = nil
			}
		}
		silent.Reset(silence)
	}
	w.check.count("watch moves")
}

// compact must not pass the model's revision, from which follow resumes.
func (w *workload) compact(revision int64) error {
	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
	defer cancel()
	w.check.compacting(revision)
	if _, err := w.root.client.Compact(ctx, revision); !is(err, rpctypes.ErrCompacted) && w.root.failed(err) {
		return err
	}
	return nil
}

// contend takes a lock several times in one session, and writes under its protection.
func (w *workload) contend(n *node, rng *rand.Rand) {
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	session, err := concurrency.NewSession(n.client, concurrency.WithTTL(leaseTTL), concurrency.WithContext(ctx))
	if n.failed(err) {
		return
	}
	defer session.Close()
	for ctx.Err() == nil {
		mutex := concurrency.NewMutex(session, lockPrefix+"scheduler")
		if mutex.Lock(ctx) != nil { // also if the session has expired
			return
		}
		guarded := mutation{key: "/scheduler/state", value: w.value(rng, podBytes), expect: anyRevision}
		if revision, err := n.commit([]mutation{guarded}, mutex.IsOwner()); err == nil {
			w.check.held(n.name, mutex.Key(), revision)
		}
		time.Sleep(300 * time.Millisecond)
		if n.failed(mutex.Unlock(ctx)) {
			return
		}
	}
}

// outliveLease attaches a key to a lease, renews that for a while, and waits for its expiry.
func (w *workload) outliveLease(n *node, rng *rand.Rand) {
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	sent := time.Now()
	grant, err := n.client.Grant(ctx, leaseTTL)
	if n.failed(err) {
		return
	}
	id := int64(grant.ID)
	w.check.renewed(id, sent.Add(leaseTTL*time.Second))
	defer w.check.forget(id)
	key := fmt.Sprintf("/registry/events/%x", id)
	if _, err := n.commit([]mutation{{key, w.value(rng, podBytes), 0, grant.ID}}); err != nil {
		return
	}
	// The client's KeepAlive hides when a renewal was sent, and KeepAliveOnce logs in each time.
	stream, err := pb.NewLeaseClient(n.client.ActiveConnection()).LeaseKeepAlive(ctx)
	for left := rng.Intn(10); left > 0 && err == nil; left-- {
		time.Sleep(time.Second)
		sent = time.Now()
		stream.Send(&pb.LeaseKeepAliveRequest{ID: id}) // Recv returns its error
		var response *pb.LeaseKeepAliveResponse
		if response, err = stream.Recv(); err == nil && response.TTL > 0 {
			w.check.renewed(id, sent.Add(time.Duration(response.TTL)*time.Second))
		}
	}
	n.failed(err)
	cancel()
	for abandoned := time.Now(); !w.check.expired(id); time.Sleep(200 * time.Millisecond) {
		if time.Since(abandoned) > patience {
			w.check.fail("lease %x has not expired %v after its last renewal", id, patience)
			return
		}
	}
}
