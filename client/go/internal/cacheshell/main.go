// Command cacheshell lets test/e2e/clients/caches.py drive a client with a cache. It answers each
// line of its input with one line of JSON.
//
//	cacheshell ENDPOINTS PREFIX MAX_AGE_MS LIMIT_BYTES [USER PASSWORD]
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"coppice.example/coppice"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
)

const callTimeout = 2 * time.Second

type object = map[string]any

type shell struct {
	client, other *clientv3.Client
	cache         *coppice.Cache

	mutex   sync.Mutex
	changes []object
}

func main() {
	if len(os.Args) != 5 && len(os.Args) != 7 {
		log.Fatal("usage: cacheshell ENDPOINTS PREFIX MAX_AGE_MS LIMIT_BYTES [USER PASSWORD]")
	}
	s := connect(os.Args[1:])
	defer s.client.Close()
	defer s.other.Close()
	input, output := bufio.NewScanner(os.Stdin), json.NewEncoder(os.Stdout)
	input.Buffer(nil, 16<<20)
	for input.Scan() {
		check(output.Encode(s.answer(strings.Fields(input.Text()))))
	}
	check(input.Err())
}

func connect(arguments []string) *shell {
	config := clientv3.Config{Endpoints: strings.Split(arguments[0], ","), DialTimeout: 10 * time.Second}
	if len(arguments) == 6 {
		config.Username, config.Password = arguments[4], arguments[5]
	}
	session, prefix := new(coppice.Session), arguments[1]
	s := &shell{other: must(session.New(config)), changes: []object{}}
	// The first list must not finish before the callback is there to hear of it.
	subscribed := make(chan struct{})
	defer close(subscribed)
	config.DialOptions = []grpc.DialOption{grpc.WithChainStreamInterceptor(holdStreams(subscribed))}
	s.client = must(session.New(config, coppice.WithCache(prefix, milliseconds(arguments[2])),
		coppice.WithCacheLimit(number(arguments[3]))))
	s.cache = coppice.CacheOf(s.client, prefix)
	s.cache.OnChange(s.noteChange)
	return s
}

func holdStreams(until chan struct{}) grpc.StreamClientInterceptor {
	return func(ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, open grpc.Streamer,
		options ...grpc.CallOption) (grpc.ClientStream, error) {
		<-until
		return open(ctx, desc, conn, method, options...)
	}
}

// answer turns a panic, which is how the commands fail, into an error.
func (s *shell) answer(words []string) (reply object) {
	defer func() {
		if failure := recover(); failure != nil {
			reply = object{"error": fmt.Sprint(failure)}
		}
	}()
	ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
	defer cancel()
	if words[0] == "other" {
		return s.run(ctx, s.other, words[1], words[2:])
	}
	return s.run(ctx, s.client, words[0], words[1:])
}

func (s *shell) run(ctx context.Context, client *clientv3.Client, command string, arguments []string) object {
	switch command {
	case "wait":
		check(s.cache.Wait(ctx))
		return object{}
	case "stats":
		return describe(s.cache.Stats())
	case "changes":
		return s.takeChanges()
	case "get":
		return read(ctx, client, arguments)
	case "list":
		return read(ctx, client, arguments, clientv3.WithPrefix())
	case "count":
		return read(ctx, client, arguments, clientv3.WithPrefix(), clientv3.WithCountOnly())
	case "put":
		lease := clientv3.NoLease
		if len(arguments) > 2 {
			lease = leaseID(arguments[2])
		}
		return object{"revision": must(client.Put(ctx, arguments[0], arguments[1], clientv3.WithLease(lease))).Header.Revision}
	case "del":
		return object{"revision": must(client.Delete(ctx, arguments[0])).Header.Revision}
	case "grant":
		return object{"lease": must(client.Grant(ctx, number(arguments[0]))).ID}
	case "revoke":
		return object{"revision": must(client.Revoke(ctx, leaseID(arguments[0]))).Header.Revision}
	case "keepalive":
		return object{"revision": must(client.KeepAliveOnce(ctx, leaseID(arguments[0]))).GetRevision()}
	}
	panic("unknown command " + command)
}

func read(ctx context.Context, client *clientv3.Client, arguments []string, options ...clientv3.OpOption) object {
	switch mode := arguments[1]; mode {
	case "linearizable":
		ctx = coppice.Linearizable(ctx)
	case "leased":
		ctx = coppice.Leased(ctx)
	case "serializable":
		ctx = coppice.Serializable(ctx)
	default:
		ctx = coppice.Bounded(ctx, milliseconds(mode))
	}
	if len(arguments) > 2 {
		ctx = metadata.AppendToOutgoingContext(ctx, "coppice-min-revision", arguments[2])
	}
	ctx, served := coppice.Record(ctx)
	response := must(client.Get(ctx, arguments[0], options...))
	kvs := object{}
	for _, kv := range response.Kvs {
		kvs[string(kv.Key)] = string(kv.Value)
	}
	return object{"kvs": kvs, "count": response.Count, "revision": response.Header.Revision,
		"served": served().Consistency, "staleness_ms": inMilliseconds(served().Staleness)}
}

func describe(stats coppice.CacheStats) object {
	cacheError := ""
	if stats.Err != nil {
		cacheError = stats.Err.Error()
	}
	return object{"hits": stats.Hits, "misses": stats.Misses, "lists": stats.Lists, "age_ms": inMilliseconds(stats.Age),
		"bytes": stats.Bytes, "cache_error": cacheError}
}

func (s *shell) noteChange(change coppice.Change) {
	keys := []string{}
	for _, event := range change.Events {
		keys = append(keys, string(event.Kv.Key))
	}
	s.mutex.Lock()
	defer s.mutex.Unlock()
	s.changes = append(s.changes, object{"revision": change.Revision, "keys": keys, "reloaded": change.Reloaded})
}

func (s *shell) takeChanges() object {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	reply := object{"changes": s.changes}
	s.changes = []object{}
	return reply
}

func inMilliseconds(staleness time.Duration) any {
	if staleness == coppice.UnknownStaleness {
		return nil
	}
	return staleness.Seconds() * 1000
}

func number(text string) int64               { return must(strconv.ParseInt(text, 10, 64)) }
func leaseID(text string) clientv3.LeaseID   { return clientv3.LeaseID(number(text)) }
func milliseconds(text string) time.Duration { return must(time.ParseDuration(text + "ms")) }

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}
