//go:build robustness

package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"time"

	"go.etcd.io/etcd/tests/v3/robustness/client"
	"go.etcd.io/etcd/tests/v3/robustness/identity"
	"go.etcd.io/etcd/tests/v3/robustness/model"
	"go.etcd.io/etcd/tests/v3/robustness/report"
	"go.etcd.io/etcd/tests/v3/robustness/traffic"
	"go.uber.org/zap"
	"golang.org/x/sync/errgroup"
	"golang.org/x/time/rate"
)

// lastKey is written once, after all other requests. A log that has it is complete.
const lastKey = "tombstone"

// traffics has the mixes of etcd's exploratory scenarios.
var traffics = map[string]traffic.Traffic{
	"etcd-leases": traffic.EtcdPutDeleteLease,
	"etcd-puts":   traffic.EtcdPut,
	"kubernetes":  traffic.Kubernetes,
}

// group holds the clients that use one node, or those that balance over all nodes.
type group struct {
	name      string
	endpoints []string
	clients   *client.ClientSet
}

// counts says how much of a history there is to validate.
type counts struct {
	Reads     int `json:"reads"`
	PastReads int `json:"past_reads"` // those of the reads that name a revision
	Writes    int `json:"writes"`
	Failed    int `json:"failed"`
	Events    int `json:"events"`
}

func count(reports []report.ClientReport) (c counts) {
	for _, r := range reports {
		c.Events += r.WatchEventCount()
		for _, op := range r.KeyValue {
			request, response := op.Input.(model.EtcdRequest), op.Output.(model.MaybeEtcdResponse)
			switch {
			case response.Error != "" || response.ClientError != "":
				c.Failed++
			case !request.IsRead():
				c.Writes++
			default:
				c.Reads++
				if request.Type == model.Range && request.Range.Revision != 0 {
					c.PastReads++
				}
			}
		}
	}
	return c
}

// record follows etcd's runScenario and SimulateTraffic, which cannot be called without a cluster of etcd processes.
func record(lg *zap.Logger, name, dir string, nodes []string) error {
	kind, ok := traffics[name]
	if !ok {
		return fmt.Errorf("unknown traffic %q", name)
	}
	// With etcd's 200 ms, few requests would outlast a fault, and those are the ones that may get a stale answer.
	traffic.RequestTimeout = time.Second
	ctx, ids, began := context.Background(), identity.NewIDProvider(), time.Now()
	all := group{name: "all", clients: client.NewSet(ids, began)}
	var single []group
	for _, node := range nodes {
		name, endpoint, _ := strings.Cut(node, "=")
		single = append(single, group{name, []string{endpoint}, client.NewSet(ids, began)})
		all.endpoints = append(all.endpoints, endpoint)
	}
	if err := traffic.CheckEmptyDatabaseAtStart(ctx, lg, all.endpoints, all.clients); err != nil {
		return err
	}

	var watchers errgroup.Group
	lastRevision := make(chan int64, len(single))
	for _, g := range single {
		watchers.Go(func() error {
			return client.CollectClusterWatchEvents(ctx, client.CollectClusterWatchEventsParam{
				Lg: lg, Endpoints: g.endpoints, MaxRevisionChan: lastRevision, ClientSet: g.clients})
		})
	}
	if err := sendTraffic(ctx, lg, kind, single, all); err != nil {
		return err
	}
	revision, err := writeLast(ctx, all)
	if err != nil {
		return fmt.Errorf("the last write failed: %w", err)
	}
	for range single {
		lastRevision <- revision
	}
	// The history is worth saving also if a watcher has failed.
	return errors.Join(watchers.Wait(), save(lg, dir, kind, append(single, all)))
}

// sendTraffic prints a line once the traffic runs, and returns after the standard input has ended.
func sendTraffic(ctx context.Context, lg *zap.Logger, kind traffic.Traffic, single []group, all group) error {
	profile, finish := traffic.KeyValueMedium, make(chan struct{})
	requests := traffic.RunTrafficLoopParam{
		QPSLimiter:                         rate.NewLimiter(rate.Limit(profile.MaximalQPS), profile.BurstableQPS),
		IDs:                                all.clients.IdentityProvider(),
		LeaseIDStorage:                     identity.NewLeaseIDStorage(),
		NonUniqueRequestConcurrencyLimiter: traffic.NewConcurrencyLimiter(profile.MaxNonUniqueRequestConcurrency),
		KeyStore:                           traffic.NewKeyStore(10, "key"),
		Storage:                            traffic.NewKubernetesStorage(),
		Finish:                             finish,
	}
	watches := traffic.RunWatchLoopParam{Config: traffic.WatchDefault, QPSLimiter: requests.QPSLimiter,
		KeyStore: requests.KeyStore, Storage: requests.Storage, Finish: finish, Logger: lg}
	var loops sync.WaitGroup
	for _, g := range append(single, all) {
		if err := errors.Join(
			traffic.SimulateKeyValueTraffic(ctx, &loops, &traffic.KeyValue{ClusterClientCount: 1}, g.endpoints, g.clients, kind, requests),
			traffic.SimulateWatchTraffic(ctx, &loops, &traffic.Watch{ClusterClientCount: 1}, g.endpoints, g.clients, kind, watches),
		); err != nil {
			return err
		}
	}
	compactor, err := all.clients.NewClient(all.endpoints)
	if err != nil {
		return err
	}
	loops.Go(func() {
		for !compact(ctx, kind, compactor, finish) {
			fmt.Println("status went back")
		}
	})
	fmt.Println("started")
	_, err = io.Copy(io.Discard, os.Stdin)
	close(finish)
	loops.Wait()
	return err
}

// compact runs etcd's compaction loop, and returns false if that ended because a node's Status reported a lower
// revision than before. The loop panics then. A restarted Coppice node answers Status while it replays its log.
func compact(ctx context.Context, kind traffic.Traffic, c *client.RecordingClient, finish <-chan struct{}) (finished bool) {
	defer func() {
		if cause := recover(); cause != nil && cause != "invalid argument to Int63n" {
			panic(cause)
		}
	}()
	kind.RunCompactLoop(ctx, c, traffic.RunCompactLoopParam{Period: traffic.CompactionDefault.Period, Finish: finish})
	return true
}

func writeLast(ctx context.Context, all group) (int64, error) {
	c, err := all.clients.NewClient(all.endpoints)
	if err != nil {
		return 0, err
	}
	response, err := c.Put(ctx, lastKey, "true")
	if err != nil {
		return 0, err
	}
	return response.Header.Revision, nil
}

func save(lg *zap.Logger, dir string, kind traffic.Traffic, groups []group) error {
	var reports []report.ClientReport
	byGroup := map[string]counts{}
	for _, g := range groups {
		reports = append(reports, g.clients.Reports()...)
		byGroup[g.name] = count(g.clients.Reports())
	}
	saved, err := report.NewTestReport(lg, dir, nil, &report.TrafficDetail{ExpectUniqueRevision: kind.ExpectUniqueRevision()})
	if err != nil {
		return err
	}
	saved.SetClientReports(reports)
	return errors.Join(saved.SaveEtcdData(), printResult(byGroup))
}
