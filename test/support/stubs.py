"""gRPC stubs of every service in proto/, made when this module is loaded: Debian's python3-etcd3 has those of an old
etcd. For /usr/bin/python3, which has Debian's python3-grpcio and python3-protobuf."""

import glob
import os
import subprocess

import grpc
from google.protobuf import descriptor_pb2, descriptor_pool, json_format, message_factory

from support import harness

PROTO = os.path.join(harness.ROOT, "proto")
URL_EXISTS = ("FAILED_PRECONDITION", "etcdserver: Peer URLs already exists")
AT_LEARNER = ("FAILED_PRECONDITION", "etcdserver: rpc not supported for learner")


def _methods(pattern):
    """{(service, rpc): (path, "unary_stream" or so, the request's class, the answer's)}"""
    described = subprocess.run(
        ["protoc", f"--proto_path={PROTO}", "--include_imports", "--descriptor_set_out=/dev/stdout",
         *sorted(glob.glob(os.path.join(PROTO, pattern)))], stdout=subprocess.PIPE, timeout=30, check=True)
    files = descriptor_pb2.FileDescriptorSet.FromString(described.stdout)
    pool = descriptor_pool.DescriptorPool()  # apart from the default one, which python3-etcd3 puts its own into
    factory = message_factory.MessageFactory(pool)

    def message(name):
        return factory.GetPrototype(pool.FindMessageTypeByName(name[1:]))

    for file in files.file:
        pool.Add(file)
    return {(service.name, rpc.name): (
        f"/{file.package}.{service.name}/{rpc.name}",
        "_".join("stream" if streams else "unary" for streams in (rpc.client_streaming, rpc.server_streaming)),
        message(rpc.input_type), message(rpc.output_type))
        for file in files.file for service in file.service for rpc in service.method}


METHODS = _methods("etcd/*.proto")
ADMIN_METHODS = _methods("coppice.proto")  # which etcd does not have


def channel(client):
    """To "host:port", for answers of any size. Takes no more of a stream than 64 KiB before it is read.
    It has its own connection. Open a new one after the server restarts: an idle channel may not notice."""
    return grpc.insecure_channel(client, options=[("grpc.max_receive_message_length", -1), ("grpc.http2.bdp_probe", 0),
                                                  ("grpc.use_local_subchannel_pool", 1)])


def ask(to, service, rpc, request, timeout_s=harness.WAIT_S):
    """What answers `request` on the channel `to`: a message, or a stream's messages. `request` is a dictionary, as for
    the JSON gateway. A stream of requests has this one."""
    path, kind, request_class, answer_class = METHODS[service, rpc]
    message = json_format.ParseDict(request, request_class())
    method = getattr(to, kind)(path, request_class.SerializeToString, answer_class.FromString)
    return method(iter([message]) if kind.startswith("stream") else message, timeout=timeout_s)


def streams(service, rpc):
    """Whether it has more than one answer."""
    return METHODS[service, rpc][1].endswith("stream")


def as_json(message):
    return json_format.MessageToDict(message, preserving_proto_field_name=True)


SERVICES = {rpc: service for service, rpc in METHODS if service != "Health"}


def call(endpoint, rpc, request=None, timeout_s=20):
    """The (first) response as JSON without its header, or (code, message)."""
    with channel(endpoint) as opened:
        try:
            response = ask(opened, SERVICES[rpc], rpc, request or {}, timeout_s)
            answer = as_json(next(response) if streams(SERVICES[rpc], rpc) else response)
        except grpc.RpcError as error:
            return error.code().name, error.details()
    answer.pop("header", None)
    return answer
