package main

import (
	"context"
	"maps"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// A feature prepares a trial, which is not measured, and returns the operation that is. An error or
// a wrong reply in either ends the program.
type feature func(*trial) func()

var features = map[string]feature{}

func init() {
	for _, some := range []map[string]feature{smallFeatures, largeFeatures, httpFeatures, toolFeatures} {
		maps.Copy(features, some)
	}
}

// A trial is one client that repeats one operation.
type trial struct {
	*workload
	*clientv3.Client
	ctx      context.Context // ends --timeout after the trial's start
	turn     int             // how many operations have ended
	checking time.Duration   // spent in verify during this operation
	toolCPU  time.Duration   // of the commands that have ended
	finally  func()          // a check that needs the servers, and so waits until the meter has stopped
}

// direct makes a feature of an operation that needs no preparation.
func direct(operation func(*trial)) feature {
	return func(t *trial) func() { return func() { operation(t) } }
}

// stored makes a feature of an operation that needs the first key.
func stored(operation func(*trial)) feature {
	return func(t *trial) func() {
		exitOn(t.put(t.ctx, t.Client, 0), 1)
		return func() { operation(t) }
	}
}

func got[Reply any](reply Reply, err error) Reply {
	exitOn(err, 1)
	return reply
}

func expect(holds bool, what string) {
	if !holds {
		exitOn(wrong("expected "+what), 1)
	}
}

// verify is expect for a check that is slow enough to matter. Its time is not the operation's.
func (t *trial) verify(what string, holds func() bool) {
	began := time.Now()
	expect(holds(), what)
	t.checking += time.Since(began)
}

// inOrder reports whether these are the first count keys, with their values or with none.
func (t *trial) inOrder(kvs []*mvccpb.KeyValue, count int, values bool) bool {
	for i, kv := range kvs {
		key := t.data.key(i)
		if values && !t.data.holds(kv, key) || !values && (string(kv.Key) != key || len(kv.Value) > 0) {
			return false
		}
	}
	return len(kvs) == count
}

// runFeature repeats the operation until --duration has passed or --operations have ended. The
// meter stops between two operations, so even a sample of a single one has all of its CPU time.
func runFeature(w *workload, client *clientv3.Client) *result {
	ctx, cancel := context.WithTimeout(context.Background(), w.timeout)
	defer cancel()
	t := &trial{workload: w, Client: client, ctx: ctx, finally: func() {}}
	operation := features[w.feature](t)
	t.toolCPU = 0
	w.meter.begin()
	for first := time.Now(); t.turn == 0 || time.Since(first) < w.duration && int64(t.turn) != w.operations; t.turn++ {
		began := time.Now()
		t.checking = 0
		operation()
		w.meter.add(w.feature, time.Since(began)-t.checking, nil)
	}
	w.meter.end()
	found := w.meter.result()
	if t.toolCPU > 0 {
		found.CPU = append(found.CPU, usedIn(found.Seconds, t.turn, "tool", t.toolCPU))
	}
	t.finally()
	return found
}
