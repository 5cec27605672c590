// Command go-driver generates load with etcd's official Go client and checks every reply.
//
// It takes a subset of the options of `coppice-loadgen run` and prints a result in the same JSON
// format. loadgen/drivers.py builds and runs it. The exit status is 0 after a run, even one with
// errors, which the result counts; 1 if the run could not be done; 2 for wrong usage.
package main

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"
)

const usage = `usage: go-driver SCENARIO --target ADDR[,ADDR] [options]
scenarios
  put | range | mixed   puts, reads of single keys, or both (--read-ratio)
  list                  reads of all --keys in one range
  watch-open            opens watches on one key, with a start revision, and keeps them open
  fill                  transactions of 100 puts, which cover --keys in a scattered order
  pages | stream        lists of all --keys, in pages of 500 or by RangeStream
  count | keys          count-only or keys-only ranges over all --keys
  resume                watches one key after another from --revision, until its first event
Reads expect the keys that --preload or fill wrote, with the same --prefix and --value-size.
options
`

var scenarios = []string{"put", "range", "mixed", "list", "watch-open", "fill", "pages", "stream", "count", "keys", "resume"}

// A process is a server whose CPU time is counted under the name of its tier.
type process struct {
	tier string
	pid  int
}

type options struct {
	scenario     string
	targets      []string
	connections  int
	clients      int
	keys         int
	valueSize    int
	prefix       string
	readRatio    float64
	consistency  string
	maxStaleness time.Duration
	preload      bool
	duration     time.Duration
	warmup       time.Duration
	timeout      time.Duration
	operations   int64
	atRevision   int64
	otherWrite   bool
	writeRate    int
	processes    []process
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
	flags.IntVar(&o.connections, "connections", 1, "instances of clientv3.Client, spread over the targets")
	flags.IntVar(&o.clients, "clients", 1, "goroutines, each with one request in flight")
	flags.IntVar(&o.keys, "keys", 100000, "number of keys, drawn uniformly")
	flags.IntVar(&o.valueSize, "value-size", 256, "bytes in a value")
	flags.StringVar(&o.prefix, "prefix", "go/", "prefix of each key")
	flags.Float64Var(&o.readRatio, "read-ratio", 0.95, "share of reads in mixed")
	flags.StringVar(&o.consistency, "consistency", "linearizable", "linearizable, bounded or serializable")
	flags.DurationVar(&o.maxStaleness, "max-staleness", 500*time.Millisecond, "bound of a bounded read")
	flags.BoolVar(&o.preload, "preload", false, "write every key first")
	flags.DurationVar(&o.duration, "duration", 10*time.Second, "measured time")
	flags.DurationVar(&o.warmup, "warmup", 2*time.Second, "time before the measurement")
	flags.DurationVar(&o.timeout, "timeout", 30*time.Second, "deadline of a request")
	flags.Int64Var(&o.operations, "operations", 0, "send this many requests, without warm-up or time limit")
	flags.Int64Var(&o.atRevision, "revision", 0, "revision of pages, stream, count, keys and resume; 0 is the newest")
	flags.BoolVar(&o.otherWrite, "other-write", false, "write an unrelated key after the first part of pages or stream")
	flags.IntVar(&o.writeRate, "write-rate", 0, "puts per second to --keys beside the scenario")
	return flags
}

func (o *options) validate() error {
	switch {
	case !slices.Contains(scenarios, o.scenario):
		return fmt.Errorf("the scenario must be one of %s", strings.Join(scenarios, ", "))
	case len(o.targets) == 0 || slices.Contains(o.targets, ""):
		return errors.New("--target ADDR[,ADDR] is required")
	case !slices.Contains([]string{"linearizable", "bounded", "serializable"}, o.consistency):
		return errors.New("--consistency must be linearizable, bounded or serializable")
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
	case !(o.readRatio >= 0 && o.readRatio <= 1):
		return errors.New("--read-ratio must be from 0 to 1")
	case o.duration <= 0 || o.timeout <= 0:
		return errors.New("--duration and --timeout must be positive")
	case o.warmup < 0 || o.operations < 0 || o.atRevision < 0 || o.writeRate < 0:
		return errors.New("--warmup, --operations, --revision and --write-rate must not be negative")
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
