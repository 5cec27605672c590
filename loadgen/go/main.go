// Command go-driver generates load with etcd's official Go client and checks every reply.
//
// It takes a subset of the options of `coppice-loadgen run` and prints a result in the same JSON
// format. loadgen/measure/clients.py builds and runs it. The exit status is 0 after a run, even one
// with errors, which the result counts; 1 if the run could not be done; 2 for wrong usage.
package main

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
)

const usage = `usage: go-driver SCENARIO --target ADDR[,ADDR] [options]
scenarios
  put | range   puts or reads of single keys
  get           reads of single keys, with so little other work that it can measure a cached read
  batch         transactions of 100 gets
  list | pages  reads of all --keys, in one range or in pages of 500
  fill          transactions of 100 puts, which cover --keys in a scattered order
  update        transactions of 100 puts to random keys
  watch-open    opens watches on --keys in turn, and keeps them open
  fan-out       writes each of --keys, and waits until all --watchers have the event
  watch-delay   writes --keys in turn at --write-to, and waits for each event at the target
  keepalive     renews --keys leases, each time on a new stream
  feature       one client repeats the operation --feature, for --duration or at most --operations times
Reads expect the keys that fill wrote, with the same --prefix and --value-size.
options
`

// A process is a server whose CPU time is counted under the name of its tier.
type process struct {
	tier string
	pid  int
}

type options struct {
	scenario    string
	targets     []string
	writeTo     string
	connections int
	clients     int
	keys        int
	valueSize   int
	prefix      string
	consistency string
	duration    time.Duration
	warmup      time.Duration
	timeout     time.Duration
	operations  int64
	rate        int
	watchers    int
	fromNow     bool
	untilEOF    bool
	pause       int
	saveReply   string
	canned      bool
	feature     string
	ctl, utl    string
	folder      string
	user        string
	tls         transport.TLSInfo
	processes   []process
	packaged    bool
	batching    bool
	cache       time.Duration
	bound       time.Duration
	busy        time.Duration
}

func (o *options) setProcesses(text string) error {
	for part := range strings.SplitSeq(text, ",") {
		tier, number, _ := strings.Cut(part, "=")
		pid, err := strconv.Atoi(number)
		if tier == "" || err != nil || pid < 1 {
			return fmt.Errorf("%q is not NAME=PID", part)
		}
		o.processes = append(o.processes, process{tier, pid})
	}
	return nil
}

func (o *options) flags() *flag.FlagSet {
	flags := flag.NewFlagSet("go-driver", flag.ExitOnError)
	flags.Usage = func() {
		fmt.Fprint(flags.Output(), usage)
		flags.PrintDefaults()
	}
	flags.Func("target", "comma-separated client addresses", func(text string) error {
		o.targets = strings.Split(text, ",")
		return nil
	})
	flags.Func("cpu-of", "processes to measure, as NAME=PID,NAME=PID", o.setProcesses)
	flags.StringVar(&o.writeTo, "write-to", "", "comma-separated client addresses for the puts of watch-delay")
	flags.IntVar(&o.connections, "connections", 1, "instances of clientv3.Client, spread over the targets")
	flags.IntVar(&o.clients, "clients", 1, "goroutines, each with one request in flight")
	flags.IntVar(&o.keys, "keys", 100000, "number of keys, drawn uniformly")
	flags.IntVar(&o.valueSize, "value-size", 256, "bytes in a value")
	flags.StringVar(&o.prefix, "prefix", "go/", "prefix of each key")
	flags.StringVar(&o.consistency, "consistency", "linearizable", "linearizable, leased, bounded (500 ms) or serializable")
	flags.DurationVar(&o.duration, "duration", 10*time.Second, "measured time")
	flags.DurationVar(&o.warmup, "warmup", 2*time.Second, "time before the measurement")
	flags.DurationVar(&o.timeout, "timeout", 30*time.Second, "deadline of a request")
	flags.Int64Var(&o.operations, "operations", 0, "send this many requests, without warm-up or time limit")
	flags.IntVar(&o.rate, "rate", 0, "requests per second in an open loop, instead of --clients")
	flags.IntVar(&o.watchers, "watchers", 1000, "watches of fan-out")
	flags.BoolVar(&o.fromNow, "from-now", false, "open watches without a start revision")
	flags.BoolVar(&o.untilEOF, "until-eof", false, "print an empty line after the warm-up, and measure until the input ends")
	flags.IntVar(&o.pause, "pause", 0, "send SIGSTOP to this process after the warm-up; the caller resumes it")
	flags.StringVar(&o.saveReply, "save-reply", "", "write the last reply to this file, for coppice-floor")
	flags.BoolVar(&o.canned, "canned", false, "the target is coppice-floor: always send the request of --save-reply")
	flags.StringVar(&o.feature, "feature", "", "one of "+strings.Join(slices.Sorted(maps.Keys(features)), ", "))
	flags.StringVar(&o.ctl, "ctl", "", "etcdctl or coppicectl, for the features that run commands")
	flags.StringVar(&o.utl, "utl", "", "etcdutl or coppicectl, likewise")
	flags.StringVar(&o.folder, "folder", "", "for those commands' files; the caller removes it")
	flags.BoolVar(&o.packaged, "package", false, "create the clients with Coppice's package")
	flags.BoolVar(&o.batching, "batching", false, "with --package: batch the reads")
	flags.DurationVar(&o.cache, "cache", 0, "with --package: each client caches --prefix, with this maximum age")
	flags.DurationVar(&o.bound, "bound", time.Second, "maximum staleness of get's bounded reads")
	flags.DurationVar(&o.busy, "busy", 0, "at this interval, the first client renews a lease, and writes and reads another key")
	flags.StringVar(&o.user, "user", "", "NAME:PASSWORD")
	flags.StringVar(&o.tls.TrustedCAFile, "cacert", "", "the servers' CA, which turns TLS on")
	flags.StringVar(&o.tls.CertFile, "cert", "", "the client's certificate")
	flags.StringVar(&o.tls.KeyFile, "key", "", "its key")
	return flags
}

func (o *options) validate() error {
	switch {
	case requests[o.scenario] == nil && o.scenario != "feature":
		return fmt.Errorf("the scenario must be feature or one of %s", strings.Join(slices.Sorted(maps.Keys(requests)), ", "))
	case (o.scenario == "feature") != (features[o.feature] != nil):
		return errors.New("the scenario feature and --feature need each other; --help lists the features")
	case len(o.targets) == 0 || slices.Contains(o.targets, ""):
		return errors.New("--target ADDR[,ADDR] is required")
	case !slices.Contains([]string{"linearizable", "leased", "bounded", "serializable"}, o.consistency):
		return errors.New("--consistency must be linearizable, leased, bounded or serializable")
	case o.connections < 1 || o.connections > 10000:
		return errors.New("--connections must be from 1 to 10000")
	case o.clients < 1 || o.clients > 100000:
		return errors.New("--clients must be from 1 to 100000")
	case o.keys < 1 || o.keys > 99999999:
		return errors.New("--keys must be from 1 to 99999999")
	case o.valueSize < 64 || o.valueSize > noiseBytes:
		return fmt.Errorf("--value-size must be from 64 to %d", noiseBytes)
	case o.prefix == "" || len(o.prefix) > 24:
		return errors.New("--prefix must have 1 to 24 bytes")
	case o.scenario == "fan-out" && (o.clients > 1 || o.rate > 0 || o.watchers < 1):
		return errors.New("fan-out needs --watchers, one client and no --rate")
	case (o.scenario == "watch-delay") != (o.writeTo != ""):
		return errors.New("watch-delay and --write-to need each other")
	case (o.batching || o.cache != 0) && !o.packaged:
		return errors.New("--batching and --cache need --package")
	case o.scenario == "get" && o.consistency == "leased":
		return errors.New("get has no leased reads")
	case o.duration <= 0 || o.timeout <= 0:
		return errors.New("--duration and --timeout must be positive")
	case o.warmup < 0 || o.operations < 0 || o.rate < 0 || o.pause < 0:
		return errors.New("--warmup, --operations, --rate and --pause must not be negative")
	}
	return nil
}

func parse(args []string) (*options, error) {
	o := &options{}
	if len(args) > 0 && !strings.HasPrefix(args[0], "-") {
		o.scenario, args = args[0], args[1:]
	}
	flags := o.flags()
	if err := flags.Parse(args); err != nil {
		return nil, err
	}
	if flags.NArg() > 0 {
		return nil, fmt.Errorf("unexpected argument %q", flags.Arg(0))
	}
	return o, o.validate()
}

func exitOn(err error, status int) {
	if err != nil {
		fmt.Fprintln(os.Stderr, "go-driver:", err)
		os.Exit(status)
	}
}

func main() {
	o, err := parse(os.Args[1:])
	exitOn(err, 2)
	result, err := run(o)
	exitOn(err, 1)
	exitOn(json.NewEncoder(os.Stdout).Encode(result), 1)
}
