// Package session gives etcd's Go client read-your-writes and monotonic reads on Coppice, at any
// consistency. Copy this file into your program.
//
// Prefer the module in client/go. It also chooses consistencies, and keeps its session with etcd.
// See docs/using/clients.md.
package session

import (
	"context"
	"fmt"
	"strings"
	"sync"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

// Session tracks the highest revision of all responses, and sends it as coppice-min-revision.
// The zero value is ready to use, and goroutines and clients can share it. It stays bound to the
// first cluster that answers, so reads from a restored cluster fail with FailedPrecondition.
type Session struct {
	mutex    sync.Mutex
	cluster  uint64
	revision int64
}

// DialOptions returns the options for clientv3.Config. The interceptors are chained, so that they
// do not replace the client's own, which retry calls and renew tokens.
func (s *Session) DialOptions() []grpc.DialOption {
	return []grpc.DialOption{grpc.WithChainUnaryInterceptor(s.unary), grpc.WithChainStreamInterceptor(s.stream)}
}

func (s *Session) observe(response any) {
	// GetStream's messages wrap a range response, and the last one has the header.
	if part, ok := response.(interface {
		GetRangeResponse() *etcdserverpb.RangeResponse
	}); ok {
		response = part.GetRangeResponse()
	}
	message, ok := response.(interface {
		GetHeader() *etcdserverpb.ResponseHeader
	})
	if !ok {
		return
	}
	header := message.GetHeader()
	s.mutex.Lock()
	defer s.mutex.Unlock()
	if s.cluster == 0 {
		s.cluster = header.GetClusterId()
	}
	if header.GetClusterId() == s.cluster && header.GetRevision() > s.revision {
		s.revision = header.GetRevision()
	}
}

// values returns the list that a server reads from both spellings of a key.
func values(ctx context.Context, key string) []string {
	md, _ := metadata.FromOutgoingContext(ctx)
	list := strings.Join(md[key], ",") + "," + strings.Join(md[strings.ReplaceAll(key, "-", "_")], ",")
	return strings.Fields(strings.ReplaceAll(list, ",", " "))
}

// checkBound refuses a bounded read without a bound. Beside the session's minimum revision, a
// server would accept it and serve data of any age.
func checkBound(ctx context.Context, method string) error {
	if !strings.HasPrefix(method, "/etcdserverpb.KV/") || len(values(ctx, "coppice-max-staleness")) > 0 {
		return nil
	}
	for _, consistency := range values(ctx, "coppice-consistency") {
		if consistency == "bounded" {
			return status.Error(codes.InvalidArgument, "coppice: a bounded read needs coppice-max-staleness")
		}
	}
	return nil
}

func (s *Session) withRevision(ctx context.Context, method string) context.Context {
	s.mutex.Lock()
	cluster, revision := s.cluster, s.revision
	s.mutex.Unlock()
	if revision == 0 || !strings.HasPrefix(method, "/etcdserverpb.KV/") {
		return ctx
	}
	return metadata.AppendToOutgoingContext(ctx, "coppice-min-revision", fmt.Sprintf("%x/%d", cluster, revision))
}

func (s *Session) unary(ctx context.Context, method string, request, response any, conn *grpc.ClientConn,
	invoke grpc.UnaryInvoker, options ...grpc.CallOption) error {
	if err := checkBound(ctx, method); err != nil {
		return err
	}
	err := invoke(s.withRevision(ctx, method), method, request, response, conn, options...)
	if err == nil {
		s.observe(response)
	}
	return err
}

func (s *Session) stream(ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string,
	open grpc.Streamer, options ...grpc.CallOption) (grpc.ClientStream, error) {
	if err := checkBound(ctx, method); err != nil {
		return nil, err
	}
	stream, err := open(s.withRevision(ctx, method), desc, conn, method, options...)
	if err != nil {
		return nil, err
	}
	return observedStream{stream, s}, nil
}

type observedStream struct {
	grpc.ClientStream
	session *Session
}

func (o observedStream) RecvMsg(response any) error {
	err := o.ClientStream.RecvMsg(response)
	if err == nil {
		o.session.observe(response)
	}
	return err
}
