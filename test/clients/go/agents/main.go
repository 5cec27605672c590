// Plays a fleet with one of etcd's Go clients for each agent, for test/e2e/clients/fleet_clients.py.
//
// It takes the options of `coppice-loadgen run fleet` that loadgen/rehearsal passes, and the same commands on standard
// input. A client connects to every target and hides its reconnects, so an agent counts as up once it has started.
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

const (
	groupSize   = 10
	startingMax = 32
	callTimeout = 10 * time.Second
)

var (
	targets    = flag.String("target", "", "comma-separated client addresses")
	prefix     = flag.String("prefix", "fleet/", "of all keys")
	agentCount = flag.Int("agents", 100, "in this process")
	firstAgent = flag.Int("first-agent", 0, "the process with agent 0 publishes")
	ttl        = flag.Duration("ttl", 30*time.Second, "of the leases")
	rate       = flag.Float64("rate", 1, "writes of the configuration per second")
	startRate  = flag.Float64("start-rate", 1000, "agents per second")
	caFile     = flag.String("cacert", "", "TLS, as etcdctl's")
	certFile   = flag.String("cert", "", "")
	keyFile    = flag.String("key", "", "")
	user       = flag.String("user", "", "NAME:PASSWORD")
	_          = flag.Duration("duration", 0, "ignored: the command end ends the run")
	_          = flag.Bool("await-start", true, "ignored: it always does")
)

// fleet holds the agents and what they have counted.
type fleet struct {
	agents                          []*agent
	admin                           *clientv3.Client
	up, checks, lost, gaps, repeats atomic.Int64

	mutex  sync.Mutex // protects the maps
	lateUs map[int64]int
	errors map[string]int
}

func connect() *clientv3.Client {
	config := clientv3.Config{Endpoints: strings.Split(*targets, ","), Logger: zap.NewNop()}
	config.Username, config.Password, _ = strings.Cut(*user, ":")
	var err error
	if *caFile != "" {
		files := transport.TLSInfo{TrustedCAFile: *caFile, CertFile: *certFile, KeyFile: *keyFile}
		if config.TLS, err = files.ClientConfig(); err != nil {
			log.Fatal(err)
		}
	}
	client, err := clientv3.New(config)
	if err != nil {
		log.Fatal(err)
	}
	return client
}

// retry repeats a call until it succeeds, and ends the program if that takes a minute.
func retry[T any](f *fleet, call func(context.Context) (T, error)) T {
	for began := time.Now(); ; time.Sleep(100 * time.Millisecond) {
		ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
		reply, err := call(ctx)
		cancel()
		if err == nil {
			return reply
		}
		if time.Since(began) > time.Minute {
			log.Fatal(err)
		}
		f.mutex.Lock()
		f.errors[err.Error()]++
		f.mutex.Unlock()
	}
}

func configKey() string { return *prefix + "config/0" }

func (f *fleet) publish() {
	if *firstAgent == 0 {
		retry(f, func(ctx context.Context) (*clientv3.PutResponse, error) {
			return f.admin.Put(ctx, configKey(), strconv.FormatInt(time.Now().UnixMicro(), 10))
		})
	}
}

func (f *fleet) start() {
	f.publish()
	starting := make(chan struct{}, startingMax)
	for _, each := range f.agents {
		starting <- struct{}{}
		go func() {
			each.start()
			f.up.Add(1)
			<-starting
		}()
		time.Sleep(time.Duration(float64(time.Second) / *startRate))
	}
	for *rate > 0 {
		time.Sleep(time.Duration(float64(time.Second) / *rate))
		f.publish()
	}
}

// check waits for two more keep-alive responses at each agent, because the first may have been on its way already.
// Each agent must also have seen the configuration as it is now, and the members of its group in this process.
func (f *fleet) check() {
	renewals := make([]int64, len(f.agents))
	for i, each := range f.agents {
		renewals[i] = each.renewals.Load()
	}
	reply := retry(f, func(ctx context.Context) (*clientv3.GetResponse, error) { return f.admin.Get(ctx, configKey()) })
	for i, each := range f.agents {
		for !each.lost.Load() && each.renewals.Load() < renewals[i]+2 || !each.hasSeen(reply) {
			time.Sleep(10 * time.Millisecond)
		}
	}
}

func (f *fleet) printStatus() {
	f.mutex.Lock()
	defer f.mutex.Unlock()
	histogram, errors := [][2]int64{}, []map[string]any{}
	for bound, count := range f.lateUs {
		histogram = append(histogram, [2]int64{bound, int64(count)})
	}
	for message, count := range f.errors {
		errors = append(errors, map[string]any{"message": message, "count": count})
	}
	json.NewEncoder(os.Stdout).Encode(map[string]any{
		"agents": len(f.agents), "up": f.up.Load(), "up_since_us": 0, "checking": f.checks.Load() > 0,
		"at": make([]int, strings.Count(*targets, ",")+1), "moves": 0, "lost": f.lost.Load(), "overdue": 0, "relists": 0,
		"gaps": f.gaps.Load(), "repeats": f.repeats.Load(), "errors": errors, "histogram_us": histogram})
}

func main() {
	flag.Parse()
	f := &fleet{admin: connect(), lateUs: map[int64]int{}, errors: map[string]int{}}
	for i := range *agentCount {
		f.agents = append(f.agents, &agent{fleet: f, number: *firstAgent + i})
	}
	fmt.Println("ready")
	for lines := bufio.NewScanner(os.Stdin); lines.Scan() && lines.Text() != "end"; {
		switch lines.Text() {
		case "start":
			go f.start()
		case "status":
			f.printStatus()
		case "publish":
			go f.publish()
		case "check":
			f.checks.Add(1)
			go func() {
				f.check()
				f.checks.Add(-1)
			}()
		}
	}
	if f.lost.Load()+f.gaps.Load()+f.repeats.Load() > 0 {
		log.Fatalf("%d leases lost, %d gaps, %d repeats", f.lost.Load(), f.gaps.Load(), f.repeats.Load())
	}
}
