package coppice

import (
	"context"
	"io"
	"strings"
	"sync"

	"github.com/golang/protobuf/proto" // It handles both etcd 3.5's gogo messages and later ones.
	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

const rangeStreamMethod = "/etcdserverpb.KV/RangeStream"

func (s *Session) unary(ctx context.Context, method string, request, response any, conn *grpc.ClientConn,
	invoke grpc.UnaryInvoker, options ...grpc.CallOption) error {
	if ctx.Value(cacheCallKey{}) != nil {
		return invoke(ctx, method, request, response, conn, options...)
	}
	if !isRead(request) {
		held := s.beforeWrite(request)
		err := invoke(ctx, method, request, response, conn, options...)
		if err == nil && touchesKeys(method, response) {
			held.check(response)
			s.observe(headerOf(response)).observe(request, response)
		}
		return err
	}
	strict, err := checkChoice(ctx)
	if err != nil {
		return err
	}
	minimum := s.minimum(ctx)
	strict = strict || minimum.mayBeBehind
	var trailer metadata.MD
	options = append([]grpc.CallOption{grpc.Trailer(&trailer)}, options...)
	sendOnce := func(request any) error {
		return invoke(withMinimum(ctx, minimum), method, request, response, conn, options...)
	}
	send := func(request any) error {
		err := sendOnce(request)
		if s.follow(minimum, err) {
			minimum = s.minimum(ctx)
			err = sendOnce(request)
		}
		return err
	}

	if strict {
		request = withoutSerializable(request)
	}
	if err := send(request); err != nil {
		return err
	}
	// A member of etcd that lags catches up for a linearizable read.
	stale := minimum.check(headerOf(response))
	if status.Code(stale) == codes.OutOfRange || (strict && len(trailer[servedByKey]) == 0 && onlyCompares(request)) {
		if err := sendLinearizable(request, response, send); err != nil {
			return err
		}
		stale = minimum.check(headerOf(response))
	}
	if stale != nil {
		return stale
	}
	s.observe(headerOf(response)).observe(request, response)
	record(ctx, headerOf(response), trailer)
	return nil
}

func (s *Session) stream(ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string,
	open grpc.Streamer, options ...grpc.CallOption) (grpc.ClientStream, error) {
	if ctx.Value(cacheCallKey{}) != nil {
		return open(ctx, desc, conn, method, options...)
	}
	if method == watchMethod {
		ctx, cancel := context.WithCancel(ctx)
		stream, err := open(ctx, desc, conn, method, options...)
		if err != nil {
			cancel()
			return nil, err
		}
		return &watchStream{&observedStream{ClientStream: stream, session: s, method: method}, cancel}, nil
	}
	if method != rangeStreamMethod {
		stream, err := open(ctx, desc, conn, method, options...)
		if err != nil {
			return nil, err
		}
		return &observedStream{ClientStream: stream, session: s, method: method}, nil
	}
	strict, err := checkChoice(ctx)
	if err != nil {
		return nil, err
	}
	r := &rangeStream{observedStream: observedStream{session: s, method: method}, ctx: ctx, strict: strict}
	r.open = func() error {
		r.minimum = s.minimum(ctx)
		stream, err := open(withMinimum(ctx, r.minimum), desc, conn, method, options...)
		if err == nil {
			r.ClientStream = stream
		}
		return err
	}
	if err := r.open(); err != nil {
		return nil, err
	}
	return r, nil
}

func withMinimum(ctx context.Context, minimum minimum) context.Context {
	return metadata.AppendToOutgoingContext(ctx, minRevisionKey, minimum.token())
}

// touchesKeys reports whether a response reads or changes keys. The revision of any other, such as
// a keep-alive, would only make later reads wait for writes that the client knows nothing of.
func touchesKeys(method string, response any) bool {
	switch response := response.(type) {
	case *etcdserverpb.WatchResponse:
		// A read after a watch's creation must reach its start, or a change could fall between them.
		return len(response.Events) > 0 || response.Created || response.CompactRevision != 0
	case *etcdserverpb.LeaseTimeToLiveResponse:
		return len(response.Keys) > 0
	case *etcdserverpb.LeaseRevokeResponse:
		return true
	case *etcdserverpb.CompactionResponse:
		return false
	}
	return strings.HasPrefix(method, "/etcdserverpb.KV/") || strings.HasPrefix(method, "/v3lockpb.") ||
		strings.HasPrefix(method, "/v3electionpb.")
}

// observedStream advances the session with a stream's responses, such as watch events.
type observedStream struct {
	grpc.ClientStream
	session *Session
	method  string

	mutex sync.Mutex // One goroutine can send while another receives.
	// sent is the last request, and creating has the watches whose creation is not yet answered.
	sent     any
	creating []*etcdserverpb.WatchCreateRequest
}

func (o *observedStream) SendMsg(request any) error {
	o.mutex.Lock()
	o.sent = request
	if watch, _ := request.(*etcdserverpb.WatchRequest); watch.GetCreateRequest() != nil {
		o.creating = append(o.creating, watch.GetCreateRequest())
	}
	o.mutex.Unlock()
	return o.ClientStream.SendMsg(request)
}

func (o *observedStream) RecvMsg(response any) error {
	err := o.ClientStream.RecvMsg(response)
	if err == nil && touchesKeys(o.method, response) {
		o.raise(o.session.observe(headerOf(response)), response)
	}
	return err
}

func (o *observedStream) raise(floors floors, response any) {
	o.mutex.Lock()
	defer o.mutex.Unlock()
	floors.observe(o.sent, response)
	// A server answers creations in order. A cached read must reach a watch's start, as any read must.
	if watch, _ := response.(*etcdserverpb.WatchResponse); watch.GetCreated() && len(o.creating) > 0 {
		created, before := o.creating[0], watch.Header.GetRevision()
		if created.StartRevision != 0 {
			before = lesser(before, created.StartRevision-1)
		}
		floors.raise(keysOf(created), before)
		o.creating = o.creating[1:]
	}
}

// rangeStream checks the read of GetStream. Only its last message has the header, so a read that
// is too old cannot be repeated, and fails.
type rangeStream struct {
	observedStream
	ctx     context.Context
	strict  bool
	open    func() error
	minimum minimum
	request any // nil once a part has arrived
	header  *etcdserverpb.ResponseHeader
}

func (r *rangeStream) SendMsg(request any) error {
	if r.strict || r.minimum.mayBeBehind {
		request = withoutSerializable(request)
	}
	r.request = request
	return r.observedStream.SendMsg(request)
}

// reopen sends the request again, with the session's current position.
func (r *rangeStream) reopen() error {
	if err := r.open(); err != nil {
		return err
	}
	if err := r.ClientStream.SendMsg(r.request); err != nil && err != io.EOF { // RecvMsg has the cause of io.EOF.
		return err
	}
	return r.CloseSend()
}

func (r *rangeStream) RecvMsg(response any) error {
	err := r.observedStream.RecvMsg(response)
	if r.request != nil && r.session.follow(r.minimum, err) {
		if err = r.reopen(); err == nil {
			err = r.observedStream.RecvMsg(response)
		}
	}
	r.request = nil
	if err == io.EOF {
		record(r.ctx, r.header, r.Trailer())
	}
	if err != nil || headerOf(response).GetRevision() == 0 {
		return err
	}
	r.header = headerOf(response)
	return r.minimum.check(r.header)
}

// headerOf returns nil if the response has no header.
func headerOf(response any) *etcdserverpb.ResponseHeader {
	switch message := response.(type) {
	case interface {
		GetHeader() *etcdserverpb.ResponseHeader
	}:
		return message.GetHeader()
	case interface {
		GetRangeResponse() *etcdserverpb.RangeResponse
	}:
		return message.GetRangeResponse().GetHeader()
	}
	return nil
}

// rangesOf returns the ranges in a request, and whether it is a range or a read-only transaction.
func rangesOf(request any) (ranges []*etcdserverpb.RangeRequest, readOnly bool) {
	switch request := request.(type) {
	case *etcdserverpb.RangeRequest:
		return append(ranges, request), true
	case *etcdserverpb.RequestOp:
		if nested := request.GetRequestTxn(); nested != nil {
			return rangesOf(nested)
		}
		return append(ranges, request.GetRequestRange()), request.GetRequestRange() != nil
	case *etcdserverpb.TxnRequest:
		for _, branch := range [][]*etcdserverpb.RequestOp{request.Success, request.Failure} {
			for _, op := range branch {
				more, readOnly := rangesOf(op)
				if !readOnly {
					return nil, false
				}
				ranges = append(ranges, more...)
			}
		}
		return ranges, true
	}
	return nil, false
}

func isRead(request any) bool {
	_, readOnly := rangesOf(request)
	return readOnly
}

// onlyCompares reports a transaction without operations, which etcd always serves as serializable.
func onlyCompares(request any) bool {
	txn, ok := request.(*etcdserverpb.TxnRequest)
	return ok && len(txn.Compare) > 0 && len(txn.Success)+len(txn.Failure) == 0
}

// withoutSerializable returns the read without etcd's serializable field. It copies before it changes.
func withoutSerializable(request any) any {
	ranges, _ := rangesOf(request)
	for _, original := range ranges {
		if original.Serializable {
			request = proto.Clone(request.(proto.Message))
			copies, _ := rangesOf(request)
			for _, copied := range copies {
				copied.Serializable = false
			}
			break
		}
	}
	return request
}

// sendLinearizable sends a read in a form that etcd serves linearizably.
func sendLinearizable(request, response any, send func(any) error) error {
	if !onlyCompares(request) {
		return send(withoutSerializable(request))
	}
	compare := request.(*etcdserverpb.TxnRequest).Compare
	count := &etcdserverpb.RequestOp{Request: &etcdserverpb.RequestOp_RequestRange{
		RequestRange: &etcdserverpb.RangeRequest{Key: compare[0].Key, CountOnly: true}}}
	err := send(&etcdserverpb.TxnRequest{Compare: compare, Failure: []*etcdserverpb.RequestOp{count}})
	response.(*etcdserverpb.TxnResponse).Responses = nil
	return err
}
