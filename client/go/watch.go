package coppice

import (
	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

const watchMethod = "/etcdserverpb.Watch/Watch"

// watchStream makes etcd's client report a watch that the server has canceled.
//
// That client closes such a watch's channel without an error, unless the cause is a compaction. It
// does report a refused creation. So the stream fails with Unavailable instead, and the client
// resumes its watches on a new one. The server then refuses the watch with the same reason, or
// continues it without a gap if the reason no longer holds.
type watchStream struct {
	grpc.ClientStream
	cancel func()
}

func (w *watchStream) RecvMsg(message any) error {
	err := w.ClientStream.RecvMsg(message)
	response, _ := message.(*etcdserverpb.WatchResponse)
	if err == nil && canceledByServer(response) {
		err = status.Error(codes.Unavailable, response.CancelReason)
	}
	if err != nil {
		w.cancel()
	}
	return err
}

// canceledByServer excludes the reply to a client's own cancellation, which has no reason.
func canceledByServer(response *etcdserverpb.WatchResponse) bool {
	return response.GetCanceled() && !response.Created && response.CompactRevision == 0 && response.CancelReason != ""
}
