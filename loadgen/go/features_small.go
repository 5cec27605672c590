package main

import (
	"fmt"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

const contenders, turnsEach = 10, 5

// smallFeatures use gRPC, and write the few keys that they need.
var smallFeatures = map[string]feature{
	"get": stored(func(t *trial) { exitOn(t.read(t.ctx, t.Client, 0, 1), 1) }),
	"put": direct(func(t *trial) { exitOn(t.put(t.ctx, t.Client, 0), 1) }),
	"connect": stored(func(t *trial) {
		client := got(clientv3.New(t.config(t.targets)))
		exitOn(t.read(t.ctx, client, 0, 1), 1)
		exitOn(client.Close(), 1)
	}),
	"swap": func(t *trial) func() {
		key := t.data.key(0)
		revision := got(t.Put(t.ctx, key, "")).Header.Revision
		return func() {
			reply := got(t.Txn(t.ctx).If(clientv3.Compare(clientv3.ModRevision(key), "=", revision)).
				Then(clientv3.OpPut(key, t.data.value(key))).Else(clientv3.OpGet(key)).Commit())
			expect(reply.Succeeded && reply.Header.Revision > revision, "a swap at a new revision")
			revision = reply.Header.Revision
		}
	},
	"puts": direct(func(t *trial) { exitOn(t.fill(t.ctx, t.Client), 1) }),
	"put-delete": direct(func(t *trial) {
		exitOn(t.put(t.ctx, t.Client, 0), 1)
		expect(got(t.Delete(t.ctx, t.data.key(0))).Deleted == 1, "one deleted key")
	}),
	"delete-missing": direct(func(t *trial) {
		expect(got(t.Delete(t.ctx, t.prefix+"missing")).Deleted == 0, "no deleted key")
	}),
	"lease": direct(func(t *trial) { got(t.Revoke(t.ctx, t.grant())) }),
	"renew": func(t *trial) func() {
		t.leases = []clientv3.LeaseID{t.grant()}
		return func() { exitOn(t.keepAlive(t.ctx, t.Client), 1) }
	},
	"ttl": func(t *trial) func() {
		id := t.grant()
		return func() {
			reply := got(t.TimeToLive(t.ctx, id))
			expect(reply.GrantedTTL == leaseSeconds && reply.TTL > 0, "a live lease")
		}
	},
	"lock": func(t *trial) func() {
		mutex := concurrency.NewMutex(t.session(), t.prefix+"lock")
		return func() { t.holding(mutex, func() {}) }
	},
	"contend": (*trial).contend,
	"elect": func(t *trial) func() {
		election := concurrency.NewElection(t.session(), t.prefix+"election")
		return func() {
			exitOn(election.Campaign(t.ctx, "first"), 1)
			exitOn(election.Proclaim(t.ctx, "second"), 1) // fails unless this client leads
			exitOn(election.Resign(t.ctx), 1)
		}
	},
	"watch": direct(func(t *trial) { exitOn(t.openWatch(t.ctx, t.Client), 1) }),
	"event": func(t *trial) func() {
		exitOn(t.openWatch(t.ctx, t.Client), 1)
		return func() { exitOn(t.checkWatches(t.ctx, t.Client), 1) }
	},
	"status": direct(func(t *trial) { expect(got(t.Status(t.ctx, t.targets[0])).Leader != 0, "a leader") }),
	"members": direct(func(t *trial) {
		members := got(t.MemberList(t.ctx)).Members
		expect(len(members) > 0 && len(members[0].ClientURLs) > 0, "a member with its address")
	}),
	"alarms": direct(func(t *trial) { expect(len(got(t.AlarmList(t.ctx)).Alarms) == 0, "no alarm") }),
	// In these two, a later call fails unless the first took effect.
	"user": direct(func(t *trial) {
		got(t.UserAdd(t.ctx, "passing", "a password"))
		got(t.UserDelete(t.ctx, "passing"))
	}),
	"role": direct(func(t *trial) {
		got(t.RoleAdd(t.ctx, "passing"))
		got(t.RoleGrantPermission(t.ctx, "passing", t.prefix, "", clientv3.PermissionType(clientv3.PermRead)))
		got(t.RoleDelete(t.ctx, "passing"))
	}),
}

func (t *trial) grant() clientv3.LeaseID {
	reply := got(t.Grant(t.ctx, leaseSeconds))
	expect(reply.ID != 0 && reply.TTL == leaseSeconds, "a lease with the TTL that was asked for")
	return reply.ID
}

// session has a lease that outlives the benchmark, so that its expiry disturbs no later sample.
func (t *trial) session() *concurrency.Session {
	return got(concurrency.NewSession(t.Client, concurrency.WithLease(t.grant())))
}

func (t *trial) holding(mutex *concurrency.Mutex, action func()) {
	exitOn(mutex.Lock(t.ctx), 1)
	action()
	exitOn(mutex.Unlock(t.ctx), 1)
}

// contend lets several sessions take one lock in turns. Each holder increments a counter with a get
// and a put, which loses an update if two hold the lock at once.
func (t *trial) contend() func() {
	counter := t.prefix + "counter"
	got(t.Put(t.ctx, counter, ""))
	mutexes := make([]*concurrency.Mutex, contenders)
	for i := range mutexes {
		mutexes[i] = concurrency.NewMutex(t.session(), t.prefix+"contended")
	}
	value := func() string { return string(got(t.Get(t.ctx, counter)).Kvs[0].Value) }
	t.finally = func() {
		turns := t.turn * contenders * turnsEach
		expect(len(value()) == turns, fmt.Sprint(turns, " updates under the lock"))
	}
	return func() {
		exitOn(inParallel(contenders, func(i int) error {
			for range turnsEach {
				t.holding(mutexes[i], func() { got(t.Put(t.ctx, counter, value()+"+")) })
			}
			return nil
		}), 1)
	}
}
