package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

const (
	requestTimeout = 5 * time.Second
	pageKeys       = 500 // as in Kubernetes
)

var errConflict = errors.New("the comparison failed")

// A node makes requests at one server, and passes every response to the checker.
type node struct {
	name      string
	client    *clientv3.Client
	check     *checker
	namespace string // of its listener; methods take and check full keys all the same
}

// A mutation is a write with its value. A nil value deletes the key.
type mutation struct {
	key    string
	value  []byte
	expect int64
	lease  clientv3.LeaseID
}

func is(err, etcdError error) bool { return rpctypes.Error(err) == etcdError }

// hadNoEffect lists the errors after which the manual says that nothing was changed.
func hadNoEffect(err error) bool {
	return is(err, rpctypes.ErrNoSpace) || is(err, rpctypes.ErrTooManyRequests) || is(err, rpctypes.ErrNoLeader) ||
		is(err, rpctypes.ErrLeaseNotFound) || lacksLogin(err)
}

// lacksLogin matches by text, which is all that a canceled watch has. etcd's client sends no token
// while it logs in again.
func lacksLogin(err error) bool {
	return strings.Contains(err.Error(), rpctypes.ErrInvalidAuthToken.Error()) ||
		strings.Contains(err.Error(), rpctypes.ErrUserEmpty.Error())
}

// failed says whether there is an error. One that no fault explains is a violation.
func (n *node) failed(err error) bool {
	if err == nil {
		return false
	}
	code := status.Code(err)
	var known rpctypes.EtcdError
	if errors.As(err, &known) {
		code = known.Code()
	}
	if code != codes.Unavailable && code != codes.DeadlineExceeded && code != codes.Canceled && !hadNoEffect(err) &&
		!errors.Is(err, context.DeadlineExceeded) && !errors.Is(err, context.Canceled) &&
		!is(err, rpctypes.ErrCompacted) && !strings.Contains(err.Error(), "the outcome of this request is unknown") {
		n.check.fail("unexpected error from %s: %v", n.name, err)
	}
	n.check.count("failed requests")
	return true
}

func summarize(kvs []*mvccpb.KeyValue, into *summary) {
	for _, kv := range kvs {
		into.add(changeOf(kv))
	}
}

// get reads one key, which must be as new as `floor`, and returns its mod revision.
func (n *node) get(ctx context.Context, kind, key string, floor int64) (int64, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	response, err := n.client.Get(ctx, n.inside(key))
	if n.failed(err) {
		return 0, err
	}
	var got summary
	n.expand(response.Kvs...)
	summarize(response.Kvs, &got)
	if kind == "leased reads" {
		n.check.leasedRead(n.name, scope{key: key}, floor, response.Header.Revision, got)
	} else {
		n.check.read(kind, n.name, scope{key: key}, floor, response.Header.Revision, got)
	}
	if len(response.Kvs) == 0 {
		return 0, nil
	}
	return response.Kvs[0].ModRevision, nil
}

// list reads a prefix in pages at one revision, as Kubernetes does, and returns that revision.
func (n *node) list(kind, prefix string, limit int64) (revision int64, err error) {
	var got summary
	var total int64
	floor, from, end := n.check.floor(), prefix, n.prefixEnd(prefix)
	for more := true; more; {
		ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
		page, err := n.client.Get(ctx, n.inside(from), clientv3.WithRange(end), clientv3.WithLimit(limit),
			clientv3.WithRev(revision))
		cancel()
		if is(err, rpctypes.ErrCompacted) {
			n.check.reportedCompacted(n.name, revision)
		}
		if n.failed(err) {
			return 0, err
		}
		if revision == 0 {
			revision, total = page.Header.Revision, page.Count
		}
		if page.Count != total-got.keys || page.More != (page.Count > int64(len(page.Kvs))) {
			n.check.fail("%s listed %s at revision %d: after %d of %d keys, a page has %d keys, count %d and more %v",
				n.name, prefix, revision, got.keys, total, len(page.Kvs), page.Count, page.More)
		}
		n.expand(page.Kvs...)
		for _, kv := range page.Kvs {
			if string(kv.Key) < from {
				n.check.fail("%s listed %s out of order at revision %d", n.name, kv.Key, revision)
			}
			from = string(kv.Key) + "\x00"
		}
		summarize(page.Kvs, &got)
		more = page.More
	}
	n.check.read(kind, n.name, scope{prefix, true}, floor, revision, got)
	return revision, nil
}

// commit applies the mutations in one transaction, and returns its revision. If a comparison or
// guard fails, the transaction reads the first key instead.
func (n *node) commit(mutations []mutation, guards ...clientv3.Cmp) (int64, error) {
	var writes []write
	var ops []clientv3.Op
	guarded := len(guards) > 0
	for _, m := range mutations {
		if m.expect != anyRevision {
			guards = append(guards, clientv3.Compare(clientv3.ModRevision(n.inside(m.key)), "=", m.expect))
		}
		if m.value == nil {
			writes, ops = append(writes, write{m.key, 0, m.expect}), append(ops, clientv3.OpDelete(n.inside(m.key)))
		} else {
			writes = append(writes, write{m.key, digestOf(m.value), m.expect})
			ops = append(ops, clientv3.OpPut(n.inside(m.key), string(m.value), clientv3.WithLease(m.lease)))
		}
	}
	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
	defer cancel()
	first, floor := mutations[0], n.check.floor()
	n.check.announce(writes)
	response, err := n.client.Txn(ctx).If(guards...).Then(ops...).Else(clientv3.OpGet(n.inside(first.key))).Commit()
	if n.failed(err) {
		if hadNoEffect(err) {
			n.check.refused(n.name, writes)
		}
		return 0, err
	}
	if response.Succeeded {
		n.check.acknowledged(n.name, writes, floor, response.Header.Revision)
		return response.Header.Revision, nil
	}
	n.check.refused(n.name, writes)
	var got summary
	kvs := response.Responses[0].GetResponseRange().Kvs
	n.expand(kvs...)
	summarize(kvs, &got)
	n.check.read("conflicts", n.name, scope{key: first.key}, floor, response.Header.Revision, got)
	unchanged := len(kvs) == 0 && first.expect == 0 || len(kvs) == 1 && kvs[0].ModRevision == first.expect
	if unchanged && !guarded && len(mutations) == 1 {
		n.check.fail("%s failed a true comparison of %s at revision %d", n.name, first.key, response.Header.Revision)
	}
	return 0, errConflict
}

func (n *node) put(key string, value []byte) error {
	_, err := n.commit([]mutation{{key: key, value: value, expect: anyRevision}})
	return err
}

// clear deletes a prefix with one request. No other client may write there meanwhile.
func (n *node) clear(prefix string) error {
	revision := n.check.floor()
	var writes []write
	if n.check.modelRevision() < revision {
		return errors.New("the watch of all keys is behind")
	}
	n.check.locked(func() {
		n.check.model.each(scope{prefix, true}, revision, func(c change) { writes = append(writes, write{c.key, 0, c.mod}) })
	})
	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
	defer cancel()
	floor := n.check.floor()
	n.check.announce(writes)
	response, err := n.client.Delete(ctx, n.inside(prefix), clientv3.WithRange(n.prefixEnd(prefix)))
	if !n.failed(err) && response.Deleted > 0 {
		n.check.acknowledged(n.name, writes, floor, response.Header.Revision)
	}
	return err
}

// retry calls f until it succeeds, and returns its last error if that takes longer than `limit`.
func retry(limit time.Duration, f func() error) error {
	deadline := time.Now().Add(limit)
	for {
		err := f()
		if err == nil {
			return nil
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("no success within %v: %w", limit, err)
		}
		time.Sleep(100 * time.Millisecond)
	}
}
