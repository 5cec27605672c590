// What etcd's own Go client and its concurrency package do for their users.
// Arguments: HOST:PORT [USER PASSWORD WAIT_SECONDS].
package main

import (
	"context"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

func must(err error) {
	if err != nil {
		panic(err)
	}
}

func check(good bool, what string) {
	if !good {
		panic(what)
	}
}

// Ten sessions count under one lock: a second holder would lose a count, or be seen.
func mutexes(ctx context.Context, client *clientv3.Client) {
	var holders atomic.Int32
	var all sync.WaitGroup
	for range 10 {
		all.Add(1)
		go func() {
			defer all.Done()
			session, err := concurrency.NewSession(client, concurrency.WithTTL(10))
			must(err)
			defer session.Close()
			mutex := concurrency.NewMutex(session, "go/lock")
			for range 5 {
				must(mutex.Lock(ctx))
				check(holders.Add(1) == 1, "two holders of a lock")
				got, err := client.Get(ctx, "go/count")
				must(err)
				count := 0
				if len(got.Kvs) > 0 {
					count, _ = strconv.Atoi(string(got.Kvs[0].Value))
				}
				_, err = client.Txn(ctx).If(mutex.IsOwner()).
					Then(clientv3.OpPut("go/count", strconv.Itoa(count+1))).Commit()
				must(err)
				holders.Add(-1)
				must(mutex.Unlock(ctx))
			}
		}()
	}
	all.Wait()
	got, err := client.Get(ctx, "go/count")
	must(err)
	check(string(got.Kvs[0].Value) == "50", "counted "+string(got.Kvs[0].Value)+" of 50")
}

// The second candidate leads once the first resigns, and an observer hears of both.
func elections(ctx context.Context, client *clientv3.Client) {
	var candidates []*concurrency.Election
	for range 2 {
		session, err := concurrency.NewSession(client, concurrency.WithTTL(10))
		must(err)
		defer session.Close()
		candidates = append(candidates, concurrency.NewElection(session, "go/election"))
	}
	must(candidates[0].Campaign(ctx, "first"))
	observed := candidates[1].Observe(ctx)
	check(string((<-observed).Kvs[0].Value) == "first", "the first leader is not observed")
	won := make(chan error, 1)
	go func() { won <- candidates[1].Campaign(ctx, "second") }()
	select {
	case <-won:
		panic("two leaders")
	case <-time.After(300 * time.Millisecond):
	}
	must(candidates[0].Resign(ctx))
	must(<-won)
	check(string((<-observed).Kvs[0].Value) == "second", "the second leader is not observed")
}

// Money moves between accounts; none is made or lost.
func transactions(ctx context.Context, client *clientv3.Client) {
	for i := range 5 {
		_, err := client.Put(ctx, fmt.Sprint("go/account/", i), "100")
		must(err)
	}
	var all sync.WaitGroup
	for worker := range 5 {
		all.Add(1)
		go func() {
			defer all.Done()
			for i := range 20 {
				from, to := fmt.Sprint("go/account/", (worker+i)%5), fmt.Sprint("go/account/", (worker*2+i+1)%5)
				if from == to {
					continue
				}
				_, err := concurrency.NewSTM(client, func(stm concurrency.STM) error {
					has, _ := strconv.Atoi(stm.Get(from))
					gets, _ := strconv.Atoi(stm.Get(to))
					stm.Put(from, strconv.Itoa(has-1))
					stm.Put(to, strconv.Itoa(gets+1))
					return nil
				}, concurrency.WithAbortContext(ctx))
				must(err)
			}
		}()
	}
	all.Wait()
	got, err := client.Get(ctx, "go/account/", clientv3.WithPrefix())
	must(err)
	sum := 0
	for _, account := range got.Kvs {
		has, _ := strconv.Atoi(string(account.Value))
		sum += has
	}
	check(sum == 500, fmt.Sprint("the accounts have ", sum))
}

// A watch from a past revision, and pages of a range at one revision.
func watchesAndPages(ctx context.Context, client *clientv3.Client) {
	first, err := client.Put(ctx, "go/page/000", "x")
	must(err)
	for i := 1; i < 100; i++ {
		_, err := client.Put(ctx, fmt.Sprintf("go/page/%03d", i), "x")
		must(err)
	}
	events := 0
	watching, stop := context.WithCancel(ctx)
	for response := range client.Watch(watching, "go/page/", clientv3.WithPrefix(), clientv3.WithRev(first.Header.Revision)) {
		must(response.Err())
		if events += len(response.Events); events == 100 {
			break
		}
	}
	stop()
	key, revision, seen := "go/page/", int64(0), 0
	for more := true; more; {
		page, err := client.Get(ctx, key, clientv3.WithRange(clientv3.GetPrefixRangeEnd("go/page/")),
			clientv3.WithLimit(30), clientv3.WithRev(revision))
		must(err)
		if revision == 0 {
			revision = page.Header.Revision
		}
		_, err = client.Delete(ctx, fmt.Sprintf("go/page/%03d", 99-seen/30))
		must(err)
		seen += len(page.Kvs)
		key = string(page.Kvs[len(page.Kvs)-1].Key) + "\x00"
		more = page.More
	}
	check(seen == 100, fmt.Sprint("pages had ", seen, " keys"))
}

// A session and a watch outlive the token's TTL. A client that was idle meanwhile logs in again.
func outlivesTheToken(ctx context.Context, client *clientv3.Client, config clientv3.Config, wait time.Duration) {
	_, err := client.Put(ctx, "forbidden", "x")
	check(err != nil && err.Error() == "etcdserver: permission denied", fmt.Sprint("a forbidden put: ", err))
	idle, err := clientv3.New(config)
	must(err)
	defer idle.Close()
	session, err := concurrency.NewSession(client, concurrency.WithTTL(5))
	must(err)
	defer session.Close()
	_, err = client.Put(ctx, "go/held", "x", clientv3.WithLease(session.Lease()))
	must(err)
	watch := client.Watch(ctx, "go/late", clientv3.WithCreatedNotify())
	check((<-watch).Created, "the watch is not created")
	time.Sleep(wait)
	held, err := idle.Get(ctx, "go/held")
	must(err)
	check(held.Count == 1, "the lease did not outlive the token's TTL")
	_, err = client.Put(ctx, "go/late", "x")
	must(err)
	check(len((<-watch).Events) == 1, "the watch did not outlive the token's TTL")
}

// The manual's rule for resuming a watch neither repeats nor skips an event after joined fragments.
func resumesAfterFragments(ctx context.Context, client *clientv3.Client) {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	for i := range 4 {
		_, err := client.Put(ctx, fmt.Sprint("go/large/", i), strings.Repeat("x", 1<<20))
		must(err)
	}
	deleted, err := client.Delete(ctx, "go/large/", clientv3.WithPrefix())
	must(err)
	first := func(revision int64) clientv3.WatchResponse {
		return <-client.Watch(ctx, "go/large/", clientv3.WithPrefix(), clientv3.WithRev(revision),
			clientv3.WithPrevKV(), clientv3.WithFragment())
	}
	joined := first(deleted.Header.Revision)
	check(len(joined.Events) == 4, "the fragments are not joined")
	_, err = client.Put(ctx, "go/large/next", "x")
	must(err)
	resumed := first(max(joined.Header.Revision, joined.Events[3].Kv.ModRevision) + 1)
	check(string(resumed.Events[0].Kv.Key) == "go/large/next", "the resumed watch repeats events")
}

// No call fails and a watch misses nothing, while the server retires connections.
func outlivesConnections(ctx context.Context, client *clientv3.Client, duration time.Duration) {
	watch := client.Watch(ctx, "go/aging", clientv3.WithCreatedNotify())
	<-watch
	for began := time.Now(); time.Since(began) < duration; {
		_, err := client.Put(ctx, "go/aging", "x")
		must(err)
		check(len((<-watch).Events) == 1, "the watch has ended")
	}
}

func main() {
	config := clientv3.Config{Endpoints: []string{os.Args[1]}, DialTimeout: 5 * time.Second}
	if len(os.Args) > 2 {
		config.Username, config.Password = os.Args[2], os.Args[3]
	}
	client, err := clientv3.New(config)
	must(err)
	defer client.Close()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	if seconds, err := strconv.Atoi(os.Getenv("AGING_SECONDS")); err == nil {
		outlivesConnections(ctx, client, time.Duration(seconds)*time.Second)
		return
	}
	must(client.Sync(ctx))
	boundedRecipes(ctx, client)
	mutexes(ctx, client)
	elections(ctx, client)
	transactions(ctx, client)
	watchesAndPages(ctx, client)
	resumesAfterFragments(ctx, client)
	if config.Username != "" {
		wait, err := time.ParseDuration(os.Args[4] + "s")
		must(err)
		outlivesTheToken(ctx, client, config, wait)
	}
}
