package coppice

// test/e2e/clients/client_packages.py runs these tests beside an etcd with two attached clusters, and again
// after the cutover of the first.

import (
	"os"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

func connectPlain(t *testing.T, node string, session *Session) *clientv3.Client {
	client := must(session.New(clientv3.Config{Endpoints: []string{os.Getenv(node)}}))
	t.Cleanup(func() { client.Close() })
	return client
}

// beginAtEtcd returns a new session that has read from etcd, and the client that did.
func beginAtEtcd(t *testing.T) (*Session, *clientv3.Client) {
	if os.Getenv("ATTACHED_ETCD") == "" {
		t.Skip("run test/e2e/clients/client_packages.py")
	}
	session := new(Session)
	etcd := connectPlain(t, "ATTACHED_ETCD", session)
	must(etcd.Get(background, "key"))
	return session, etcd
}

func skipAfterCutover(t *testing.T) {
	if os.Getenv("CUT_OVER") != "" {
		t.Skip("etcd is fenced")
	}
}

func TestAttachedNodesContinueASession(t *testing.T) {
	for _, node := range []string{"ATTACHED_VOTER", "ATTACHED_LEARNER", "ATTACHED_PROXY"} {
		for name, read := range reads {
			session, _ := beginAtEtcd(t)
			client := connectPlain(t, node, session)
			for i := 0; i < 2; i++ {
				if !read(Serializable(background), client, putNew(t, client)) {
					t.Error("a", name, "at", node, "missed the write")
				}
			}
		}
	}
}

func TestAttachedNodesContinueAStreamedRange(t *testing.T) {
	session, _ := beginAtEtcd(t)
	client := connectPlain(t, "ATTACHED_PROXY", session)
	key := putNew(t, client)
	stream := must(client.ActiveConnection().NewStream(background, &grpc.StreamDesc{ServerStreams: true}, rangeStreamMethod))
	must(0, stream.SendMsg(&etcdserverpb.RangeRequest{Key: []byte(key)}))
	response := new(rangeStreamResponse)
	if err := stream.RecvMsg(response); err != nil || response.Part.Count != 1 {
		t.Fatal("got", response, err)
	}
}

func TestAttachedWritesBeforeTheFirstReadAreInTheSession(t *testing.T) {
	session, _ := beginAtEtcd(t)
	client := connectPlain(t, "ATTACHED_PROXY", session)
	header := must(client.Put(background, "key", "value")).Header
	session.observe(&etcdserverpb.ResponseHeader{ClusterId: header.ClusterId, Revision: 99999999})
	if _, err := client.Get(Serializable(background), "key"); err == nil || !strings.Contains(err.Error(), "future revision") {
		t.Fatal("the read did not ask for the write's revision:", err)
	}
}

func TestAttachedSessionsReturnToEtcdUnlessItLacksTheirWrites(t *testing.T) {
	session, etcd := beginAtEtcd(t)
	client := connectPlain(t, "ATTACHED_PROXY", session)
	must(client.Get(background, "key"))
	key := putNew(t, client)
	response, err := etcd.Get(background, key)
	if os.Getenv("CUT_OVER") != "" {
		if status.Code(err) != codes.OutOfRange {
			t.Fatal("expected OutOfRange from the fenced etcd, got", err)
		}
		return
	}
	if err != nil || response.Count != 1 {
		t.Fatal("got", response, err)
	}
	if revision := must(etcd.Put(background, key, "value")).Header.Revision; session.seen.revision != revision {
		t.Fatal("the session ignored the write at etcd")
	}
}

// A cluster that was recovered from the attached one names the same etcd, as the second one does.
func TestAttachedSessionsDoNotMoveOnToAnotherCluster(t *testing.T) {
	skipAfterCutover(t)
	for _, op := range []clientv3.Op{clientv3.OpGet("key"), clientv3.OpPut("key", "value")} {
		session, _ := beginAtEtcd(t)
		must(connectPlain(t, "ATTACHED_PROXY", session).Do(background, op))
		_, err := connectPlain(t, "ATTACHED_SECOND", session).Get(background, "key")
		if status.Code(err) != codes.FailedPrecondition {
			t.Error("expected FailedPrecondition, got", err)
		}
	}
}
