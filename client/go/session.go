package coppice

import (
	"context"
	"fmt"
	"math"
	"regexp"
	"strconv"
	"sync"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// New is clientv3.New with a new Session, and with options.
func New(config clientv3.Config, options ...Option) (*clientv3.Client, error) {
	return new(Session).New(config, options...)
}

// Session gives its clients read-your-writes and monotonic reads, at any consistency and endpoint.
// It tracks the highest revision of the responses that read or change keys, and no later read
// returns an older one.
//
// If the cluster no longer has that revision, a read fails with rpctypes.ErrFutureRev, or at etcd
// with codes.OutOfRange. At any other cluster than the first that answered, such as a restored one,
// it fails with codes.FailedPrecondition. The session can move once, to a Coppice that names that
// cluster as its attached etcd, and then accepts both.
//
// The zero value is ready to use, and goroutines can share it.
type Session struct {
	mutex sync.Mutex
	seen  position
	// etcd is the cluster where the session began, once it has moved.
	etcd uint64
	// Until then, other tracks the newer responses of another cluster. Only a read can tell whether
	// that one is attached.
	other position
	// floors has an entry for each cache of the session's clients.
	floors floors
}

// severalClusters stands in for the ID in Session.other.
const severalClusters = math.MaxUint64

var attachedPattern = regexp.MustCompile(
	`cluster ([0-9a-f]{1,16}) is the attached etcd; continue the session with cluster ([0-9a-f]{1,16})`)

// New is clientv3.New for a client that shares this session.
func (s *Session) New(config clientv3.Config, options ...Option) (*clientv3.Client, error) {
	config.DialOptions = append(s.DialOptions(), config.DialOptions...)
	if len(options) > 0 {
		return newFastClient(s, config, options)
	}
	return clientv3.New(config)
}

// DialOptions returns what New adds to clientv3.Config, for a client that other code creates. The
// interceptors are chained, so they do not replace the client's own, which retry and renew tokens.
func (s *Session) DialOptions() []grpc.DialOption {
	return []grpc.DialOption{grpc.WithChainUnaryInterceptor(s.unary), grpc.WithChainStreamInterceptor(s.stream)}
}

type withoutSessionKey struct{}

// WithoutSession returns a context whose reads do not wait for the session's revision, and so can
// miss the client's own writes. Their responses still advance the session.
func WithoutSession(ctx context.Context) context.Context {
	return context.WithValue(ctx, withoutSessionKey{}, true)
}

func ignoresSession(ctx context.Context) bool { return ctx.Value(withoutSessionKey{}) != nil }

// minimum returns the oldest position that a read may return.
func (s *Session) minimum(ctx context.Context) minimum {
	if ignoresSession(ctx) {
		return minimum{}
	}
	s.mutex.Lock()
	defer s.mutex.Unlock()
	return minimum{s.seen, s.etcd, s.other.revision > s.seen.revision}
}

// observe advances the session. It returns the floors, for the caller to raise by the keys involved.
func (s *Session) observe(header *etcdserverpb.ResponseHeader) floors {
	cluster, revision := header.GetClusterId(), header.GetRevision()
	s.mutex.Lock()
	defer s.mutex.Unlock()
	if s.seen.cluster == 0 {
		s.seen.cluster = cluster
	}
	switch {
	case cluster == 0 || revision <= s.seen.revision:
	case cluster == s.seen.cluster || cluster == s.etcd:
		s.seen.revision = revision
	case s.etcd == 0:
		if s.other.cluster != 0 && s.other.cluster != cluster {
			cluster = severalClusters
		}
		s.other.cluster = cluster
		if revision > s.other.revision {
			s.other.revision = revision
		}
	}
	return s.floors
}

// sharesRevisions reports whether two clusters are the same, or the two that the session has moved between.
func (s *Session) sharesRevisions(a, b uint64) bool {
	if a == b {
		return true
	}
	both := s.minimum(context.Background())
	return both.etcd != 0 && both.accepts(a) && both.accepts(b)
}

// follow reports whether a read must be repeated, because its server has named the cluster that
// the read sent as its attached etcd, and the session now belongs to that server's cluster.
func (s *Session) follow(sent minimum, err error) bool {
	if status.Code(err) != codes.FailedPrecondition {
		return false
	}
	found := attachedPattern.FindStringSubmatch(status.Convert(err).Message())
	if found == nil {
		return false
	}
	etcd, _ := strconv.ParseUint(found[1], 16, 64)
	coppice, _ := strconv.ParseUint(found[2], 16, 64)
	s.mutex.Lock()
	defer s.mutex.Unlock()
	// A recovered cluster names the same etcd, but may lack what its predecessor has acknowledged.
	if s.etcd == 0 && s.seen.cluster == etcd && (s.other.cluster == 0 || s.other.cluster == coppice) {
		s.etcd, s.seen.cluster = etcd, coppice
		if s.other.revision > s.seen.revision {
			s.seen.revision = s.other.revision
		}
	}
	return sent.cluster == etcd && s.etcd == etcd && s.seen.cluster == coppice
}

// position is a revision of one cluster.
type position struct {
	cluster  uint64
	revision int64
}

// minimum is what the session requires of one read.
type minimum struct {
	position
	// etcd is another cluster that may answer, or 0.
	etcd uint64
	// mayBeBehind says that the revision may lack writes that went through an attached Coppice.
	mayBeBehind bool
}

// token returns the value of coppice-min-revision. "0" asks only for the trailers.
func (p position) token() string {
	if p.cluster == 0 {
		return fmt.Sprint(p.revision)
	}
	return fmt.Sprintf("%x/%d", p.cluster, p.revision)
}

func (p minimum) accepts(cluster uint64) bool {
	return p.cluster == 0 || cluster == p.cluster || (p.etcd != 0 && cluster == p.etcd)
}

// check fails as Coppice would have if a read's response is not at or after p. etcd needs this,
// because it ignores coppice-min-revision.
func (p minimum) check(header *etcdserverpb.ResponseHeader) error {
	if !p.accepts(header.GetClusterId()) {
		return status.Errorf(codes.FailedPrecondition,
			"coppice: the session belongs to cluster %x, but cluster %x answered", p.cluster, header.GetClusterId())
	}
	if header.GetRevision() < p.revision {
		return status.Errorf(codes.OutOfRange,
			"coppice: the session has seen revision %d, but the server answered at revision %d",
			p.revision, header.GetRevision())
	}
	return nil
}
