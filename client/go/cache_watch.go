package coppice

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
)

const historyKey = "coppice-history"

var errOpenTimeout = errors.New("no server created the watch in time")

// cacheWatch is a cache's watch, on a stream of its own. It ends with the context that opened it.
// etcd's client would hide a break, and resume the watch in another history.
type cacheWatch struct {
	stream    etcdserverpb.Watch_WatchClient
	responses chan watchResult
	created   *etcdserverpb.ResponseHeader
	// history is the last name that the server gave its history, or empty.
	history string
}

type watchResult struct {
	response *etcdserverpb.WatchResponse
	err      error
	trailer  metadata.MD
}

// openWatch returns once the watch is created. A start of 0 means after the current revision. The
// creation is linearizable, so the history's name is current. Opening a stream also logs in again.
func openWatch(ctx context.Context, cancel func(), client etcdserverpb.WatchClient, keys keyRange,
	start int64, timeLimit time.Duration) (*cacheWatch, error) {
	timeout := time.AfterFunc(timeLimit, cancel)
	w := &cacheWatch{responses: make(chan watchResult)}
	err := w.create(ctx, client, &etcdserverpb.WatchCreateRequest{Key: keys.key, RangeEnd: keys.end, StartRevision: start})
	if !timeout.Stop() {
		return nil, errOpenTimeout
	}
	if err != nil {
		return nil, err
	}
	go w.receive(ctx)
	return w, nil
}

func (w *cacheWatch) create(ctx context.Context, client etcdserverpb.WatchClient,
	request *etcdserverpb.WatchCreateRequest) (err error) {
	w.stream, err = client.Watch(Linearizable(ctx), grpc.WaitForReady(true), grpc.MaxCallRecvMsgSize(math.MaxInt32))
	if err != nil {
		return err
	}
	w.send(&etcdserverpb.WatchRequest{RequestUnion: &etcdserverpb.WatchRequest_CreateRequest{CreateRequest: request}})
	response, err := w.stream.Recv()
	if err != nil {
		return err
	}
	if err := cancellationOf(response); err != nil {
		return err
	}
	if !response.Created || response.Header.GetRevision() <= 0 {
		return errors.New("the watch's first response does not confirm its creation")
	}
	w.created = response.Header
	header, err := w.stream.Header()
	w.noteHistory(header)
	return err
}

// send ignores errors, because Recv returns their cause.
func (w *cacheWatch) send(request *etcdserverpb.WatchRequest) { _ = w.stream.Send(request) }

func (w *cacheWatch) requestProgress() {
	w.send(&etcdserverpb.WatchRequest{
		RequestUnion: &etcdserverpb.WatchRequest_ProgressRequest{ProgressRequest: &etcdserverpb.WatchProgressRequest{}}})
}

func (w *cacheWatch) receive(ctx context.Context) {
	for result := (watchResult{}); result.err == nil; {
		if result.response, result.err = w.stream.Recv(); result.err != nil {
			result.trailer = w.stream.Trailer()
		} else {
			result.err = cancellationOf(result.response)
		}
		select {
		case w.responses <- result:
		case <-ctx.Done():
			return
		}
	}
}

func (w *cacheWatch) noteHistory(md metadata.MD) {
	if names := md[historyKey]; len(names) > 0 {
		w.history = strings.Join(names, ",")
	}
}

func cancellationOf(response *etcdserverpb.WatchResponse) error {
	switch {
	case response.CompactRevision != 0:
		return rpctypes.ErrCompacted
	case response.Canceled:
		return fmt.Errorf("the server canceled the watch: %s", response.CancelReason)
	}
	return nil
}
