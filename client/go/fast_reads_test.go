package coppice

// These tests use both options with real servers. test/e2e/clients/client_packages.py runs them.

import (
	"context"
	"fmt"
	"math/rand"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.etcd.io/etcd/client/v3/namespace"
)

// describe leaves out the header's revision, which other tests' writes advance.
func describe(r *clientv3.GetResponse) string {
	text := fmt.Sprint(r.Header.ClusterId, r.Header.MemberId, r.Header.RaftTerm, r.Count, r.More, r.Kvs == nil)
	for _, kv := range r.Kvs {
		text += fmt.Sprintf("\n%q %q %v %d %d %d %d", kv.Key, kv.Value, kv.Value == nil, kv.CreateRevision, kv.ModRevision, kv.Version, kv.Lease)
	}
	return text
}

// withFastReads runs a test on Coppice and on etcd, with a new prefix. Its function connects a client
// with both options, and all such clients share a session with plain.
func withFastReads(t *testing.T, test func(t *testing.T, prefix string, plain *clientv3.Client, fast func(node string) *clientv3.Client)) {
	t.Parallel()
	for _, system := range []string{"COPPICE", "ETCD"} {
		system := system
		t.Run(system, func(t *testing.T) {
			session, prefix := new(Session), fmt.Sprint("/app/go/fast", time.Now().UnixNano(), "/")
			test(t, prefix, connect(t, system+"_CURRENT", session), func(node string) *clientv3.Client {
				client := connect(t, system+node, session, WithBatching(), WithCache(prefix, time.Second))
				loaded(client, prefix)
				return client
			})
		})
	}
}

// randomRead returns a read of the keys a to k under a prefix.
func randomRead(random *rand.Rand, prefix string, revisions []int64) clientv3.Op {
	key := func() string { return prefix + string(rune('a'+random.Intn(11))) }
	revision := func() int64 { return revisions[random.Intn(len(revisions))] }
	start, options := key(), []clientv3.OpOption{}
	switch random.Intn(4) {
	case 0, 1:
		start, options = prefix, append(options, clientv3.WithPrefix())
	case 2:
		options = append(options, clientv3.WithRange(key()))
	}
	sort := clientv3.WithSort(clientv3.SortTarget(random.Intn(5)), clientv3.SortOrder(random.Intn(3)))
	for _, option := range []clientv3.OpOption{sort, sort, sort, clientv3.WithLimit(random.Int63n(6) - 1), clientv3.WithLimit(3),
		clientv3.WithKeysOnly(), clientv3.WithCountOnly(), clientv3.WithMinModRev(revision()), clientv3.WithMaxModRev(revision()),
		clientv3.WithMinCreateRev(revision()), clientv3.WithMaxCreateRev(revision())} {
		if random.Intn(5) == 0 {
			options = append(options, option)
		}
	}
	return clientv3.OpGet(start, options...)
}

func TestFastReadsEqualTheServersForEveryOption(t *testing.T) {
	withFastReads(t, func(t *testing.T, prefix string, plain *clientv3.Client, fast func(string) *clientv3.Client) {
		random, lease := rand.New(rand.NewSource(1)), must(plain.Grant(background, 600)).ID
		var client *clientv3.Client
		var revisions []int64
		for i, key := range "cahbdeafgjcahb" {
			if i == 7 {
				client = fast("_CURRENT") // It lists some writes, and watches the others.
			}
			put := must(plain.Put(background, prefix+string(key), strings.Repeat("v", random.Intn(3)),
				clientv3.WithLease(lease*clientv3.LeaseID(i%2))))
			revisions = append(revisions, put.Header.Revision)
		}
		must(plain.Delete(background, prefix+"d"))
		eventually(t, "the cache is current", func() bool { return fetch(anyAge, client, prefix+"d") == "from cache" })
		inParallel(200, func(worker int) {
			random := rand.New(rand.NewSource(int64(worker)))
			for i := 0; i < 3; i++ {
				op := randomRead(random, prefix, revisions)
				cached, batched := must(client.Do(WithoutSession(anyAge), op)).Get(), must(client.Do(background, op)).Get()
				if want := describe(must(plain.Do(background, op)).Get()); describe(cached) != want || describe(batched) != want {
					t.Errorf("%+v:\ncached %s\nbatched %s\nalone %s", op, describe(cached), describe(batched), want)
				}
			}
		})
		if stats := CacheOf(client, prefix).Stats(); stats.Hits < 300 {
			t.Errorf("got %+v", stats)
		}
	})
}

func inParallel(workers int, work func(worker int)) {
	var group sync.WaitGroup
	for i := 0; i < workers; i++ {
		group.Add(1)
		go func(i int) { defer group.Done(); work(i) }(i)
	}
	group.Wait()
}

func TestConcurrentCallersGetTheirOwnResults(t *testing.T) {
	withFastReads(t, func(t *testing.T, prefix string, _ *clientv3.Client, fast func(string) *clientv3.Client) {
		client := fast("_CURRENT")
		inParallel(50, func(worker int) {
			key := fmt.Sprint(prefix, worker)
			for i := 0; i < 3; i++ {
				must(client.Put(background, key, fmt.Sprint(worker, i)))
				if got := fetch(background, client, key); got != fmt.Sprint(worker, i, " from server") {
					t.Error(key, "is", got)
				}
				if worker == 0 && fetch(background, client, "/forbidden") != rpctypes.ErrPermissionDenied.Error() {
					t.Error("a denied read has another result")
				}
			}
		})
	})
}

func TestALaggingCacheMissesNoWriteOfItsSession(t *testing.T) {
	withFastReads(t, func(t *testing.T, prefix string, plain *clientv3.Client, fast func(string) *clientv3.Client) {
		client, key, lease := fast("_LAGGING"), prefix+"key", must(plain.Grant(background, 600)).ID
		expect := func(want string) {
			t.Helper()
			if got := fetch(anyAge, client, key); !strings.HasPrefix(got, want+"from") {
				t.Errorf("got %q instead of %q", got, want)
			}
			eventually(t, "reads hit again", func() bool { return fetch(anyAge, client, key) == want+"from cache" })
		}
		must(plain.Put(background, key, "1"))
		expect("1 ")
		must(plain.Txn(background).Then(clientv3.OpPut(key, "2", clientv3.WithLease(lease))).Commit())
		expect("2 ")
		must(plain.Revoke(background, lease))
		expect("")
	})
}

func TestNamespacesAndLocksWorkWithBothOptions(t *testing.T) {
	withFastReads(t, func(t *testing.T, prefix string, _ *clientv3.Client, fast func(string) *clientv3.Client) {
		client := fast("_CURRENT")
		client.KV, client.Watcher = namespace.NewKV(client.KV, prefix), namespace.NewWatcher(client.Watcher, prefix)
		must(client.Put(background, "count", "x"))
		ctx, cancel := context.WithTimeout(anyAge, patience)
		defer cancel()
		inParallel(3, func(int) {
			session := must(concurrency.NewSession(client))
			defer session.Close()
			for i, mutex := 0, concurrency.NewMutex(session, "lock"); i < 2; i++ {
				must(0, mutex.Lock(ctx))
				must(client.Put(ctx, "count", string(must(client.Get(ctx, "count")).Kvs[0].Value)+"x"))
				must(0, mutex.Unlock(ctx))
			}
		})
		eventually(t, "all increments are cached", func() bool { return fetch(ctx, client, "count") == strings.Repeat("x", 7)+" from cache" })
		if key := must(client.Get(ctx, "count")).Kvs[0].Key; string(key) != "count" || CacheOf(client, prefix) == nil {
			t.Errorf("got the key %q", key)
		}
	})
}

func TestACacheFollowsItsUsersRights(t *testing.T) {
	t.Parallel()
	root, name := connectAs(t, "COPPICE_CURRENT", nil, "root", os.Getenv("ROOT_PASSWORD")), fmt.Sprint("cache", time.Now().UnixNano())
	must(root.RoleAdd(background, name))
	must(root.RoleGrantPermission(background, name, name, clientv3.GetPrefixRangeEnd(name), clientv3.PermissionType(clientv3.PermRead)))
	must(root.UserAdd(background, name, name))
	must(root.UserGrantRole(background, name, name))
	client := connectAs(t, "COPPICE_CURRENT", new(Session), name, name, WithCache(name, 200*time.Millisecond))
	await := func(want string) {
		t.Helper()
		eventually(t, "a read gives "+want, func() bool { return strings.Contains(fetch(anyAge, client, name), want) })
	}
	await("from cache")
	must(root.UserRevokeRole(background, name, name))
	await("permission denied")
	must(root.UserGrantRole(background, name, name))
	await("from cache")

	// The old token is then invalid. Only the cache makes calls, so it must log in by itself.
	must(root.UserChangePassword(background, name, "other"))
	eventually(t, "the cache is empty", func() bool { return CacheOf(client, name).Stats().Age == UnknownStaleness })
	must(root.UserChangePassword(background, name, name))
	eventually(t, "the cache is back", func() bool { return CacheOf(client, name).Stats().Age != UnknownStaleness })
}
