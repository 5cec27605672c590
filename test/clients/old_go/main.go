// Calls each kind of RPC with an old release of etcd's Go client. These releases derive the
// :authority header from the endpoints in different ways, so each form of endpoint is tried.
// Argument: HOST:PORT.
package main

import (
	"context"
	"log"
	"os"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Panic(err)
	}
	return value
}

func call(endpoints ...string) {
	log.Print("endpoints: ", endpoints)
	client := must(clientv3.New(clientv3.Config{Endpoints: endpoints}))
	defer client.Close()
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()

	lease := must(client.Grant(ctx, 60)).ID
	revision := must(client.Put(ctx, "go/old", "x", clientv3.WithLease(lease))).Header.Revision
	must(client.KeepAliveOnce(ctx, lease))
	if got := must(client.Get(ctx, "go/old")); got.Kvs[0].ModRevision != revision {
		log.Panic("get returned ", got)
	}
	if got := <-client.Watch(ctx, "go/old", clientv3.WithRev(revision)); len(got.Events) != 1 {
		log.Panic("watch returned ", got)
	}
	must(client.Revoke(ctx, lease))
	must(client.MemberList(ctx))
	must(client.Status(ctx, endpoints[0])) // dials a connection of its own
}

func main() {
	address := os.Args[1]
	call(address)
	call("http://" + address)
	call("http://"+address, address)
}
