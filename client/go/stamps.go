package coppice

import (
	"context"
	"time"

	"github.com/golang/protobuf/proto"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
)

// RevisionAt returns the revision that the store had at a time, for use with clientv3.WithRev. The
// call is linearizable, and its answer never changes. It fails with codes.OutOfRange if the time is
// compacted or in the future, with codes.FailedPrecondition if the writes around it have no stamps,
// and with codes.Unimplemented on etcd.
func RevisionAt(ctx context.Context, client *clientv3.Client, at time.Time) (int64, error) {
	var response revisionAtResponse
	err := client.ActiveConnection().Invoke(ctx, "/coppice.Admin/RevisionAt",
		&revisionAtRequest{TimeUs: at.UnixMicro()}, &response, grpc.WaitForReady(true))
	return response.Revision, err
}

// These are messages of coppice.proto. The protobuf runtime encodes them by their tags.
type revisionAtRequest struct {
	TimeUs int64 `protobuf:"varint,1,opt,name=time_us,proto3"`
}

func (m *revisionAtRequest) Reset()         { *m = revisionAtRequest{} }
func (m *revisionAtRequest) String() string { return proto.CompactTextString(m) }
func (*revisionAtRequest) ProtoMessage()    {}

type revisionAtResponse struct {
	Revision int64 `protobuf:"varint,1,opt,name=revision,proto3"`
}

func (m *revisionAtResponse) Reset()         { *m = revisionAtResponse{} }
func (m *revisionAtResponse) String() string { return proto.CompactTextString(m) }
func (*revisionAtResponse) ProtoMessage()    {}
