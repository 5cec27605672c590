package coppice

import (
	"context"
	"fmt"
	"sync"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// New is clientv3.New with a new Session.
func New(config clientv3.Config) (*clientv3.Client, error) {
	return new(Session).New(config)
}

// Session gives its clients read-your-writes and monotonic reads, at any consistency and endpoint.
// It tracks the highest revision of all responses, and no later read returns an older one.
//
// If the cluster no longer has that revision, a read fails with rpctypes.ErrFutureRev, or at etcd
// with codes.OutOfRange. At any other cluster than the first that answered, such as a restored one,
// it fails with codes.FailedPrecondition.
//
// The zero value is ready to use, and goroutines can share it.
type Session struct {
	mutex sync.Mutex
	seen  position
}

// New is clientv3.New for a client that shares this session.
func (s *Session) New(config clientv3.Config) (*clientv3.Client, error) {
	config.DialOptions = append(s.DialOptions(), config.DialOptions...)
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

// minimum returns the oldest position that a read may return.
func (s *Session) minimum(ctx context.Context) position {
	if ctx.Value(withoutSessionKey{}) != nil {
		return position{}
	}
	s.mutex.Lock()
	defer s.mutex.Unlock()
	return s.seen
}

func (s *Session) observe(header *etcdserverpb.ResponseHeader) {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	if s.seen.cluster == 0 {
		s.seen.cluster = header.GetClusterId()
	}
	if header.GetClusterId() == s.seen.cluster && header.GetRevision() > s.seen.revision {
		s.seen.revision = header.GetRevision()
	}
}

// position is a revision of one cluster.
type position struct {
	cluster  uint64
	revision int64
}

// token returns the value of coppice-min-revision. "0" asks only for the trailers.
func (p position) token() string {
	if p.cluster == 0 {
		return fmt.Sprint(p.revision)
	}
	return fmt.Sprintf("%x/%d", p.cluster, p.revision)
}

// check fails as Coppice would have if a read's response is not at or after p. etcd needs this,
// because it ignores coppice-min-revision.
func (p position) check(header *etcdserverpb.ResponseHeader) error {
	if p.cluster != 0 && header.GetClusterId() != p.cluster {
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
