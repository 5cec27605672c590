package main

import (
	"bufio"
	"bytes"
	"encoding/json"
	"io"
	"net/http"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
)

// An object is a JSON request. The gateway wants bytes in base64, which is how []byte is encoded.
type object = map[string]any

// web keeps its connection, asks for no compression and uses no HTTP proxy.
var web = &http.Client{Transport: &http.Transport{DisableCompression: true}}

// httpFeatures use the JSON gateway and the other HTTP endpoints, without TLS.
var httpFeatures = map[string]feature{
	"health":  page("/health", `"health":"true"`),
	"metrics": page("/metrics", "\nprocess_cpu_seconds_total "),
	"json-get": stored(func(t *trial) {
		reply := call[pb.RangeResponse](t, "kv/range", object{"key": []byte(t.data.key(0))})
		t.verify("the key's value", func() bool { return t.inOrder(reply.Kvs, 1, true) })
	}),
	"json-put": direct(func(t *trial) { t.advanced(call[pb.PutResponse](t, "kv/put", t.jsonPut()).Header) }),
	"json-txn": stored(func(t *trial) {
		exists := object{"key": []byte(t.data.key(0)), "target": "VERSION", "result": "GREATER", "version": 0}
		request := object{"compare": []object{exists}, "success": []object{{"request_put": t.jsonPut()}}}
		t.advanced(call[pb.TxnResponse](t, "kv/txn", request).Header)
	}),
	"json-put-delete": direct(func(t *trial) {
		t.advanced(call[pb.PutResponse](t, "kv/put", t.jsonPut()).Header)
		reply := call[pb.DeleteRangeResponse](t, "kv/deleterange", object{"key": []byte(t.data.key(0))})
		expect(reply.Deleted == 1, "one deleted key")
	}),
	"json-lease": direct(func(t *trial) {
		lease := call[pb.LeaseGrantResponse](t, "lease/grant", object{"TTL": leaseSeconds})
		expect(lease.TTL == leaseSeconds, "the TTL that was asked for")
		call[pb.LeaseRevokeResponse](t, "lease/revoke", object{"ID": lease.ID})
	}),
	"json-status": direct(func(t *trial) {
		expect(call[pb.StatusResponse](t, "maintenance/status", object{}).Leader != 0, "a leader")
	}),
	"json-list":      jsonList(true),
	"json-list-keys": jsonList(false),
	"json-catch-up":  (*trial).jsonCatchUp,
}

func (t *trial) open(method, path string, body []byte) io.ReadCloser {
	reply := got(web.Do(got(http.NewRequestWithContext(t.ctx, method, "http://"+t.targets[0]+path, bytes.NewReader(body)))))
	expect(reply.StatusCode == http.StatusOK, "status 200, not "+reply.Status)
	return reply.Body
}

func (t *trial) fetch(method, path string, body []byte) []byte {
	reply := t.open(method, path, body)
	defer reply.Close()
	return got(io.ReadAll(reply))
}

func page(path, part string) feature {
	return direct(func(t *trial) { expect(bytes.Contains(t.fetch(http.MethodGet, path, nil), []byte(part)), part) })
}

func decodes(text []byte, reply proto.Message) bool {
	return protojson.UnmarshalOptions{DiscardUnknown: true}.Unmarshal(text, reply) == nil
}

// call sends a request to the gateway. Decoding the reply is part of its check.
func call[Reply any](t *trial, method string, request object) *Reply {
	text, reply := t.fetch(http.MethodPost, "/v3/"+method, got(json.Marshal(request))), new(Reply)
	t.verify("JSON", func() bool { return decodes(text, any(reply).(proto.Message)) })
	return reply
}

func (t *trial) advanced(header *pb.ResponseHeader) {
	expect(header.GetRevision() > t.revision.Swap(header.GetRevision()), "a new revision")
}

func (t *trial) jsonPut() object {
	key := t.data.key(0)
	return object{"key": []byte(key), "value": []byte(t.data.value(key))}
}

func (t *trial) jsonRange(name string, value any) object {
	return object{"key": []byte(t.prefix), "range_end": []byte(clientv3.GetPrefixRangeEnd(t.prefix)), name: value}
}

func jsonList(values bool) feature {
	return direct(func(t *trial) {
		reply := call[pb.RangeResponse](t, "kv/range", t.jsonRange("keys_only", !values))
		t.verify("all keys", func() bool { return t.inOrder(reply.Kvs, t.keys, values) })
	})
}

// jsonCatchUp only counts the events while they arrive, one response to a line, and decodes them afterwards.
func (t *trial) jsonCatchUp() func() {
	h := t.history()
	request := got(json.Marshal(object{"create_request": t.jsonRange("start_revision", h.oldest)}))
	return func() {
		stream := t.open(http.MethodPost, "/v3/watch", request)
		defer stream.Close()
		var lines [][]byte
		for reader, count := bufio.NewReaderSize(stream, 1<<16), 0; count < h.writes; {
			lines = append(lines, got(reader.ReadBytes('\n')))
			count += bytes.Count(lines[len(lines)-1], []byte(`"kv":`))
		}
		watch := make(chan clientv3.WatchResponse, len(lines))
		t.verify("a watch's responses", func() bool {
			for _, line := range lines {
				var wrapped struct{ Result json.RawMessage }
				var reply pb.WatchResponse
				if json.Unmarshal(line, &wrapped) != nil || !decodes(wrapped.Result, &reply) {
					return false
				}
				watch <- clientv3.WatchResponse{Events: reply.Events}
			}
			return true
		})
		close(watch)
		t.receive(watch, h.writes, false)
	}
}
