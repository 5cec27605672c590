package main

import (
	"context"
	"math/rand"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	impatientTTL = 30 // it is not renewed
	impatientUse = 8 * time.Second
)

// The messages of the Lock service, whose stubs are only in etcd's server module.
type lockRequest struct {
	Name  []byte `protobuf:"bytes,1,opt,name=name,proto3"`
	Lease int64  `protobuf:"varint,2,opt,name=lease,proto3"`
}
type lockResponse struct {
	Key []byte `protobuf:"bytes,2,opt,name=key,proto3"`
}

func (m *lockRequest) Reset()          { *m = lockRequest{} }
func (m *lockRequest) String() string  { return string(m.Name) }
func (*lockRequest) ProtoMessage()     {}
func (m *lockResponse) Reset()         { *m = lockResponse{} }
func (m *lockResponse) String() string { return string(m.Key) }
func (*lockResponse) ProtoMessage()    {}

// tryLock calls Lock at any node, with a deadline between 1 ms and 2 s. It returns the key, or "".
func (w *workload) tryLock(rng *rand.Rand, lease clientv3.LeaseID) string {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second>>rng.Intn(12))
	defer cancel()
	request, response := lockRequest{[]byte(lockPrefix + "service"), int64(lease)}, lockResponse{}
	if pick(rng, w.nodes).client.ActiveConnection().Invoke(ctx, "/v3lockpb.Lock/Lock", &request, &response) != nil {
		return ""
	}
	return string(response.Key)
}

// contendImpatiently retries Lock at other nodes with one lease, and repeats it after it has
// succeeded. None of those calls may cost it the lock. In the end it revokes the lease.
func (w *workload) contendImpatiently(rng *rand.Rand) {
	n, began := pick(rng, w.nodes), time.Now()
	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
	grant, err := n.client.Grant(ctx, impatientTTL)
	cancel()
	if n.failed(err) {
		return
	}
	defer func() {
		ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
		defer cancel()
		_, err := w.root.client.Revoke(ctx, grant.ID)
		w.root.failed(err)
	}()
	key := ""
	for ; key == ""; time.Sleep(100 * time.Millisecond) {
		if time.Since(began) > impatientUse {
			return
		}
		key = w.tryLock(rng, grant.ID)
	}
	for i := 0; i < 2; i++ {
		w.tryLock(rng, grant.ID)
		time.Sleep(100 * time.Millisecond)
		guarded := mutation{key: "/scheduler/state", value: w.value(rng, podBytes), expect: anyRevision}
		revision, err := n.commit([]mutation{guarded}, clientv3.Compare(clientv3.CreateRevision(key), ">", 0))
		if err == nil {
			w.check.held(n.name, key, revision)
			w.check.count("repeated locks")
		} else if err == errConflict && time.Since(began) < impatientTTL*time.Second {
			w.check.fail("%s was deleted while its holder's lease lived", key)
		}
	}
}
