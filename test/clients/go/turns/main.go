// Takes turns at a lock with etcd's concurrency package, for test/e2e/api/lock_turns.py.
//
//	turns LOCK MARKER ENDPOINT...
//
// The holder creates the directory MARKER. Each line of the output is "turn", "retry", "gave up", or a violation.
package main

import (
	"context"
	"fmt"
	"math/rand"
	"os"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.uber.org/zap"
)

const (
	workers  = 2
	leaseTTL = 300 // it never expires, as it is used for much less
	leaseUse = 20 * time.Second
	timeout  = 2 * time.Second
)

// doubtingKV notes a delete whose outcome is unknown. Mutex.Lock hides that error, and the delete
// could remove the key of a later acquisition, on etcd as well.
type doubtingKV struct {
	clientv3.KV
	doubt *bool
}

func (kv doubtingKV) Delete(ctx context.Context, key string, options ...clientv3.OpOption) (*clientv3.DeleteResponse, error) {
	response, err := kv.KV.Delete(ctx, key, options...)
	*kv.doubt = *kv.doubt || err != nil
	return response, err
}

type worker struct {
	lock, marker string
	clients      []*clientv3.Client // one for each endpoint
	doubt        bool
}

// insist repeats a request at random endpoints until it is done.
func (w *worker) insist(done func(context.Context, *clientv3.Client) bool) {
	for {
		ctx, cancel := context.WithTimeout(context.Background(), timeout)
		ok := done(ctx, w.clients[rand.Intn(len(w.clients))])
		cancel()
		if ok {
			return
		}
		time.Sleep(20 * time.Millisecond)
	}
}

// attempt makes one Lock call with a short deadline, and takes its turn if that succeeds.
func (w *worker) attempt(lease clientv3.LeaseID) bool {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second>>rand.Intn(10))
	defer cancel()
	session, err := concurrency.NewSession(w.clients[rand.Intn(len(w.clients))], concurrency.WithLease(lease))
	if err != nil {
		return false
	}
	defer session.Orphan()
	mutex := concurrency.NewMutex(session, w.lock)
	if mutex.Lock(ctx) != nil {
		return false
	}
	w.hold(mutex)
	unlocking, cancelUnlocking := context.WithTimeout(context.Background(), timeout)
	defer cancelUnlocking()
	if mutex.Unlock(unlocking) != nil {
		w.doubt = true
	}
	return true
}

func (w *worker) hold(mutex *concurrency.Mutex) {
	if err := os.Mkdir(w.marker, 0o700); err != nil {
		fmt.Println("a second holder:", mutex.Key(), err)
		return
	}
	time.Sleep(time.Duration(rand.Intn(40)) * time.Millisecond)
	w.insist(func(ctx context.Context, client *clientv3.Client) bool {
		response, err := client.Txn(ctx).If(mutex.IsOwner()).Commit()
		if err == nil && !response.Succeeded {
			fmt.Println("the holder lost its key:", mutex.Key())
		}
		return err == nil
	})
	os.Remove(w.marker)
	fmt.Println("turn")
}

func (w *worker) useOneLease() {
	var lease clientv3.LeaseID
	w.insist(func(ctx context.Context, client *clientv3.Client) bool {
		grant, err := client.Grant(ctx, leaseTTL)
		if err == nil {
			lease = grant.ID
		}
		return err == nil
	})
	w.doubt = false
	for end := time.Now().Add(leaseUse); time.Now().Before(end) && !w.doubt; {
		if w.attempt(lease) {
			continue
		}
		if rand.Intn(20) == 0 {
			fmt.Println("gave up")
			break
		}
		fmt.Println("retry")
	}
	w.insist(func(ctx context.Context, client *clientv3.Client) bool {
		_, err := client.Revoke(ctx, lease)
		return err == nil || err.Error() == "etcdserver: requested lease not found"
	})
}

func main() {
	for range workers {
		w := &worker{lock: os.Args[1], marker: os.Args[2]}
		for _, endpoint := range os.Args[3:] {
			client, err := clientv3.New(clientv3.Config{Endpoints: []string{endpoint}, Logger: zap.NewNop()})
			if err != nil {
				panic(err)
			}
			client.KV = doubtingKV{client.KV, &w.doubt}
			w.clients = append(w.clients, client)
		}
		go func() {
			for {
				w.useOneLease()
			}
		}()
	}
	select {}
}
