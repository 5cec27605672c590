package coppice

// test/e2e/clients/client_packages.py starts the clusters for these tests, and describes them in the
// environment. Every client logs in over TLS.

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"os"
	"reflect"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

var background = context.Background()

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// connect returns a client of the session, or a plain one if that is nil.
func connect(t *testing.T, node string, session *Session, options ...Option) *clientv3.Client {
	return connectAs(t, node, session, os.Getenv("APP_USER"), os.Getenv("APP_PASSWORD"), options...)
}

func connectAs(t *testing.T, node string, session *Session, user, password string, options ...Option) *clientv3.Client {
	if os.Getenv("APP_CA") == "" {
		t.Skip("run test/e2e/clients/client_packages.py")
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(must(os.ReadFile(os.Getenv("APP_CA"))))
	certificate := must(tls.LoadX509KeyPair(os.Getenv("APP_CERT"), os.Getenv("APP_KEY")))
	create := clientv3.New
	if session != nil {
		create = func(config clientv3.Config) (*clientv3.Client, error) { return session.New(config, options...) }
	}
	client := must(create(clientv3.Config{
		Endpoints: []string{"https://" + os.Getenv(node)},
		Username:  user,
		Password:  password,
		TLS:       &tls.Config{RootCAs: roots, Certificates: []tls.Certificate{certificate}},
	}))
	t.Cleanup(func() { client.Close() })
	return client
}

// onBoth runs a test on Coppice and on etcd, with two clients that share a session.
func onBoth(t *testing.T, test func(t *testing.T, system string, current, lagging *clientv3.Client)) {
	t.Parallel()
	for _, system := range []string{"COPPICE", "ETCD"} {
		system := system
		t.Run(system, func(t *testing.T) {
			session := new(Session)
			test(t, system, connect(t, system+"_CURRENT", session), connect(t, system+"_LAGGING", session))
		})
	}
}

// putNew writes a key that did not exist, and returns it.
func putNew(t *testing.T, client *clientv3.Client) string {
	key := fmt.Sprint("/app/go/", t.Name(), time.Now().UnixNano())
	must(client.Put(background, key, "value"))
	return key
}

func exists(key string) clientv3.Cmp { return clientv3.Compare(clientv3.Version(key), ">", 0) }

// reads has each kind of read, in the form that etcd serves from local data.
var reads = map[string]func(ctx context.Context, client *clientv3.Client, key string) bool{
	"range": func(ctx context.Context, client *clientv3.Client, key string) bool {
		return must(client.Get(ctx, key, clientv3.WithSerializable())).Count == 1
	},
	"transaction": func(ctx context.Context, client *clientv3.Client, key string) bool {
		response := must(client.Txn(ctx).Then(clientv3.OpGet(key, clientv3.WithSerializable())).Commit())
		return response.Responses[0].GetResponseRange().Count == 1
	},
	"comparison": func(ctx context.Context, client *clientv3.Client, key string) bool {
		response := must(client.Txn(ctx).If(exists(key), exists(key+"/absent")).Commit())
		return len(response.Responses) == 0 && !response.Succeeded
	},
	"true comparison": func(ctx context.Context, client *clientv3.Client, key string) bool {
		return must(client.Txn(ctx).If(exists(key)).Commit()).Succeeded
	},
}

func TestReadsSeeOwnWrites(t *testing.T) {
	onBoth(t, func(t *testing.T, _ string, current, lagging *clientv3.Client) {
		for name, read := range reads {
			for _, ctx := range []context.Context{Serializable(background), Bounded(background, time.Hour)} {
				if !read(ctx, lagging, putNew(t, current)) {
					t.Error("a", name, "missed the write")
				}
			}
		}
	})
}

func TestReadsMissWritesWithoutTheSession(t *testing.T) {
	onBoth(t, func(t *testing.T, _ string, current, lagging *clientv3.Client) {
		for i := 0; i < 100; i++ {
			if !reads["range"](WithoutSession(Serializable(background)), lagging, putNew(t, current)) {
				return
			}
		}
		t.Fatal("the node does not lag")
	})
}

func TestLinearizableOverridesTheSerializableField(t *testing.T) {
	onBoth(t, func(t *testing.T, _ string, current, lagging *clientv3.Client) {
		for name, read := range reads {
			if !read(WithoutSession(Linearizable(background)), lagging, putNew(t, current)) {
				t.Error("a", name, "missed the write")
			}
		}
	})
}

func TestReadsIncludeWatchedEvents(t *testing.T) {
	onBoth(t, func(t *testing.T, system string, current, lagging *clientv3.Client) {
		other := connect(t, system+"_CURRENT", nil)
		events := current.Watch(background, "/app/go/"+t.Name(), clientv3.WithPrefix(), clientv3.WithCreatedNotify())
		<-events
		key := putNew(t, other)
		<-events
		if !reads["range"](Serializable(background), lagging, key) {
			t.Fatal("the read is older than the event")
		}
	})
}

func TestOnlyResponsesThatTouchKeysAdvanceTheSession(t *testing.T) {
	onBoth(t, func(t *testing.T, system string, other, _ *clientv3.Client) {
		session := new(Session)
		client := connect(t, system+"_CURRENT", session)
		events := client.Watch(background, "/app/go/quiet", clientv3.WithCreatedNotify())
		created := (<-events).Header.Revision
		putNew(t, other)
		lease := must(client.Grant(background, 600)).ID
		must(client.KeepAliveOnce(background, lease))
		must(client.TimeToLive(background, lease))
		must(0, client.RequestProgress(background))
		<-events
		if seen := session.minimum(background).revision; seen != created {
			t.Error("the session went from", created, "to", seen)
		}
		if revoked := must(client.Revoke(background, lease)); session.minimum(background).revision != revoked.Header.Revision {
			t.Error("the session missed a revocation")
		}
	})
}

// expectDenied requires that a watch ends with the server's refusal.
func expectDenied(t *testing.T, watch clientv3.WatchChan) {
	if response := <-watch; !strings.Contains(fmt.Sprint(response.Err()), "permission denied") {
		t.Error("expected a refusal, got", response.Err())
	}
}

func TestARefusedWatchHasAnError(t *testing.T) {
	onBoth(t, func(t *testing.T, _ string, current, _ *clientv3.Client) {
		expectDenied(t, current.Watch(background, "/forbidden"))
	})
}

func TestAWatchHasAnErrorWhenItsRoleIsRevoked(t *testing.T) {
	t.Parallel()
	root, name := connectAs(t, "COPPICE_CURRENT", nil, "root", os.Getenv("ROOT_PASSWORD")), fmt.Sprint(time.Now().UnixNano())
	must(root.RoleAdd(background, name))
	must(root.RoleGrantPermission(background, name, "/revoked", "", clientv3.PermissionType(clientv3.PermRead)))
	must(root.UserAdd(background, name, name))
	must(root.UserGrantRole(background, name, name))
	must(root.UserGrantRole(background, name, os.Getenv("APP_USER")))
	client := connectAs(t, "COPPICE_CURRENT", new(Session), name, name)
	kept := client.Watch(background, "/app/go/"+t.Name(), clientv3.WithPrefix())
	revoked := client.Watch(background, "/revoked")
	must(root.UserRevokeRole(background, name, name))
	key := putNew(t, root)
	expectDenied(t, revoked)
	if response := <-kept; len(response.Events) != 1 || string(response.Events[0].Kv.Key) != key {
		t.Error("the stream's other watch got", response)
	}
}

func TestALostRevisionFailsReadsButNotWrites(t *testing.T) {
	onBoth(t, func(t *testing.T, system string, _, _ *clientv3.Client) {
		session := new(Session)
		client := connect(t, system+"_CURRENT", session)
		key := putNew(t, client)
		session.seen.revision = 99999999
		// The client translates Coppice's error into its own type, which has no gRPC status.
		_, err := client.Get(background, key, clientv3.WithSerializable())
		if typed, ok := err.(interface{ Code() codes.Code }); status.Code(err) != codes.OutOfRange &&
			!(ok && typed.Code() == codes.OutOfRange) {
			t.Fatal("expected OutOfRange, got", err)
		}
		must(client.Txn(background).Then(clientv3.OpPut(key, "value")).Commit())
	})
}

func TestAnotherClusterFailsReads(t *testing.T) {
	for first, second := range map[string]string{"COPPICE": "ETCD", "ETCD": "COPPICE"} {
		session := new(Session)
		key := putNew(t, connect(t, first+"_CURRENT", session))
		_, err := connect(t, second+"_CURRENT", session).Get(background, key)
		if status.Code(err) != codes.FailedPrecondition {
			t.Error("expected FailedPrecondition from", second, "but got", err)
		}
	}
}

// The other cluster may be attached to this etcd, so its response may be that of a write here.
func TestANewerResponseOfAnotherClusterMakesEtcdCatchUp(t *testing.T) {
	session := new(Session)
	lagging, other := connect(t, "ETCD_LAGGING", session), connect(t, "ETCD_CURRENT", nil)
	must(lagging.Get(background, "/app/key"))
	session.observe(&etcdserverpb.ResponseHeader{ClusterId: 1, Revision: 99999999})
	if !reads["range"](Serializable(background), lagging, putNew(t, other)) {
		t.Fatal("the read missed the write")
	}
}

func TestRecordDescribesEachConsistency(t *testing.T) {
	client := connect(t, "COPPICE_CURRENT", new(Session))
	outer, servedOuter := Record(background)
	ctx, served := Record(Linearizable(outer)) // Each choice below replaces this one.
	for want, ctx := range map[string]context.Context{"linearizable": ctx, "leased": Leased(ctx),
		"bounded": Bounded(ctx, time.Minute), "serializable": Serializable(Bounded(ctx, 0))} {
		header := must(client.Get(ctx, "/app/leased/key")).Header
		for i := 0; i < 100 && want == "leased" && served().Consistency != want; i++ {
			time.Sleep(50 * time.Millisecond) // The first read only asks for the lease.
			must(client.Get(ctx, "/app/leased/key"))
		}
		got := served()
		if got.Consistency != want || got.By != fmt.Sprintf("%x", header.MemberId) || got.Staleness > 2*time.Minute ||
			got != servedOuter() {
			t.Errorf("asked for %s, and got %+v", want, got)
		}
	}
}

func TestRecordAtEtcdClaimsNoFreshness(t *testing.T) {
	ctx, served := Record(Bounded(background, time.Second))
	header := must(connect(t, "ETCD_CURRENT", new(Session)).Get(ctx, "/app/key")).Header
	if want := (Served{fmt.Sprintf("%x", header.MemberId), "", UnknownStaleness}); served() != want {
		t.Fatalf("got %+v", served())
	}
}

func TestTheListenersBoundHolds(t *testing.T) {
	client, other := connect(t, "COPPICE_TIGHT", new(Session)), connect(t, "COPPICE_CURRENT", nil)
	putNew(t, client)
	key := putNew(t, other)
	time.Sleep(2 * time.Millisecond)
	ctx, served := Record(background)
	if must(client.Get(ctx, key)).Count != 1 || served().Consistency != "bounded" {
		t.Errorf("the read ignored the listener's default: %+v", served())
	}
	for _, name := range []string{"coppice-consistency", "coppice_consistency"} {
		_, err := client.Get(metadata.AppendToOutgoingContext(ctx, name, "serializable, bounded"), key)
		if status.Code(err) != codes.InvalidArgument {
			t.Error("expected InvalidArgument without a bound, got", err)
		}
	}
	if _, err := client.Get(Bounded(ctx, -time.Second), key); status.Code(err) != codes.InvalidArgument {
		t.Error("expected InvalidArgument for a negative bound, got", err)
	}
}

func TestAChoiceKeepsOtherMetadataAndItsParent(t *testing.T) {
	parent := Bounded(clientv3.WithRequireLeader(background), 1500*time.Microsecond)
	child, _ := metadata.FromOutgoingContext(Leased(parent))
	if want := metadata.Pairs("hasleader", "true", consistencyKey, "leased"); !reflect.DeepEqual(child, want) {
		t.Error("the child has", child)
	}
	if md, _ := metadata.FromOutgoingContext(parent); fmt.Sprint(md[maxStalenessKey]) != "[1500us]" {
		t.Error("the parent has", md)
	}
}

func TestTheCallersRequestIsNotChanged(t *testing.T) {
	request := &etcdserverpb.RangeRequest{Key: []byte("key"), Serializable: true}
	changed := withoutSerializable(request).(*etcdserverpb.RangeRequest)
	if changed.Serializable || string(changed.Key) != "key" || !request.Serializable {
		t.Fatal(request, "became", changed)
	}
}

// rangeStreamResponse stands in for the message of GetStream, which clients before 3.7 lack.
type rangeStreamResponse struct {
	Part *etcdserverpb.RangeResponse `protobuf:"bytes,1,opt,name=range_response,proto3"`
}

func (r *rangeStreamResponse) GetRangeResponse() *etcdserverpb.RangeResponse { return r.Part }
func (r *rangeStreamResponse) Reset()                                        { r.Part = nil }
func (r *rangeStreamResponse) String() string                                { return r.Part.String() }
func (r *rangeStreamResponse) ProtoMessage()                                 {}

func TestStreamedRangesAreInTheSession(t *testing.T) {
	session := new(Session)
	current, lagging := connect(t, "COPPICE_CURRENT", session), connect(t, "COPPICE_LAGGING", session)
	ctx, served := Record(Serializable(background))
	// Opening a stream logs in, which takes as long as the lag, so the test also looks at the metadata.
	key := putNew(t, current)
	stream := must(lagging.ActiveConnection().NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, rangeStreamMethod))
	must(0, stream.SendMsg(&etcdserverpb.RangeRequest{Key: []byte(key)}))
	response := new(rangeStreamResponse)
	must(0, stream.RecvMsg(response))
	sent, _ := metadata.FromOutgoingContext(stream.Context())
	if response.Part.Count != 1 || len(sent[minRevisionKey]) != 1 || sent[minRevisionKey][0] == "0" {
		t.Error("got", response, "with", sent)
	}
	if err := stream.RecvMsg(response); err != io.EOF || served().By == "" {
		t.Errorf("the stream ended with %v, %+v", err, served())
	}
}

// oldStream answers at revision 6, as a member of etcd 3.7 that lags would.
type oldStream struct{ grpc.ClientStream }

func (oldStream) RecvMsg(response any) error {
	response.(*rangeStreamResponse).Part = &etcdserverpb.RangeResponse{
		Header: &etcdserverpb.ResponseHeader{ClusterId: 1, Revision: 6}}
	return nil
}

func TestAStreamedRangeThatIsTooOldFails(t *testing.T) {
	session := &Session{seen: position{cluster: 1, revision: 7}}
	open := func(context.Context, *grpc.StreamDesc, *grpc.ClientConn, string, ...grpc.CallOption) (grpc.ClientStream, error) {
		return oldStream{}, nil
	}
	stream := must(session.stream(background, nil, nil, rangeStreamMethod, open))
	if err := stream.RecvMsg(new(rangeStreamResponse)); status.Code(err) != codes.OutOfRange {
		t.Fatal("expected OutOfRange, got", err)
	}
}

func TestRevisionAt(t *testing.T) {
	t.Parallel()
	client := connect(t, "COPPICE_CURRENT", new(Session))
	key := putNew(t, client)
	at := time.Now()
	must(client.Delete(background, key))
	if then := must(client.Get(background, key, clientv3.WithRev(must(RevisionAt(background, client, at))))); then.Count != 1 {
		t.Errorf("the key is missing at %v", at)
	}
	if _, err := RevisionAt(background, client, at.Add(time.Hour)); status.Code(err) != codes.OutOfRange {
		t.Errorf("a future time: %v", err)
	}
}
