# Requests read by hand as libprotobuf reads them.
coppice_library(api_wire
  SOURCES wire/wire_scan.cc
  DEPS base)

# Moves keys into a namespace and out of it.
coppice_library(api_namespace
  SOURCES namespace/key_layout.cc namespace/rewrite.cc namespace/stream_stripper.cc
          namespace/stripped_events.cc
  DEPS api_wire mvcc_types absl::flat_hash_map base)

find_package(nlohmann_json 3.11 REQUIRED)
coppice_library(api
  SOURCES
    advertised_urls.cc
    authenticator.cc
    duration.cc
    edge.cc
    edge_call.cc
    gathered_parts.cc
    edge_metrics.cc
    errors.cc
    grpc_metrics.cc
    health.cc
    identity.cc
    jwt_verifier.cc
    leader_monitor.cc
    metadata.cc
    methods.cc
    node.cc
    own_request.cc
    relayed.cc
    request_stream.cc
    stamp_author.cc
    traced_request.cc
    urls.cc
    write_window.cc
    http/http.cc
    load/deleted.cc
    load/meter.cc
    load/stream_limit.cc
    load/subject.cc
    load/throttle.cc
    namespace/confinement.cc
    namespace/lease_scope.cc
    namespace/stripped_parts.cc
    namespace/tenant_gate.cc
    wire/encode.cc
    wire/ownership.cc
    wire/parse.cc
    wire/parse_txn.cc
    wire/prefixes.cc
    wire/validate.cc
  DEPS api_wire api_namespace auth auth_tokens absl::flat_hash_map base load mvcc_types io rpc trace coppice_proto fmt::fmt
       nlohmann_json::nlohmann_json)
# In a larger source, g++ 12 gives a false -Warray-bounds in Abseil's B-tree.
set_target_properties(api PROPERTIES UNITY_BUILD_BATCH_SIZE 20)

coppice_test(api_test
  SOURCES
    authenticator_test.cc
    edge_test.cc
    errors_test.cc
    jwt_verifier_test.cc
    leader_monitor_test.cc
    metadata_test.cc
    methods_test.cc
    relayed_test.cc
    request_stream_test.cc
    urls_test.cc
    gathered_parts_test.cc
    write_window_test.cc
    http/http_test.cc
    watch/watch_request_test.cc
    wire/encode_test.cc
    wire/parse_fuzz_test.cc
    wire/parse_test.cc
    wire/prefixes_test.cc
    wire/validate_test.cc
  DEPS api api_watch)

# Counts allocations by replacing operator new, which sanitizers do themselves.
if(NOT COPPICE_SANITIZE)
  coppice_test(api_alloc_test
    SOURCES edge_alloc_test.cc
    DEPS api)
endif()

# grpc++ is not built with sanitizers.
if(NOT COPPICE_SANITIZE)
  coppice_test(api_grpcpp_test
    SOURCES edge_grpcpp_test.cc
    DEPS api rpc_test_service coppice_proto_grpc)
endif()

find_package(Protobuf REQUIRED)

# The JSON gateway and reflection: the only parts of the servers that know messages by name.
coppice_library(api_gateway
  SOURCES http/gateway.cc reflection.cc schema.cc
  DEPS rpc base coppice_descriptors nlohmann_json::nlohmann_json protobuf::libprotobuf)

coppice_test(api_gateway_test
  SOURCES http/gateway_test.cc reflection_test.cc
  DEPS api_gateway coppice_proto)

# The frontend, and its services over any tier's node: Lock, Election, and ranges in chunks.
coppice_library(api_frontend
  SOURCES
    frontend.cc
    range_stream.cc
    snapshot_stream.cc
    lock/bid.cc
    lock/contender.cc
    lock/lock_service.cc
    lock/observer.cc
    lock/release.cc
    lock/releaser.cc
    lock/withdrawal.cc
  DEPS api api_gateway)

coppice_test(api_lock_test LONG
  SOURCES lock/interleavings_test.cc
  DEPS api_frontend mvcc_model)

coppice_test(range_stream_test
  SOURCES range_stream_test.cc
  DEPS api_frontend)

coppice_test(api_namespace_test
  SOURCES namespace/confinement_test.cc namespace/rewrite_test.cc namespace/tenant_gate_test.cc
  DEPS api api_gateway)

coppice_test(api_load_test SOURCES load/meter_test.cc load/throttle_test.cc DEPS api)

# The Watch service: a pure session, and the gRPC method on it.
coppice_library(api_watch
  SOURCES watch/watch_header.cc watch/watch_request.cc watch/watch_session.cc
          watch/watch_guard.cc watch/watch_writer.cc
  DEPS api_wire api_namespace mvcc_types base)

coppice_library(api_watch_edge
  SOURCES watch/watch_edge.cc
  DEPS api_watch api rpc io)

coppice_test(api_watch_test
  SOURCES watch/watch_session_many_test.cc watch/watch_session_rights_test.cc
          watch/watch_session_namespace_test.cc watch/watch_session_test.cc
  DEPS api_watch)

coppice_test(api_watch_edge_test
  SOURCES watch/watch_edge_start_test.cc watch/watch_edge_test.cc
  DEPS api_watch_edge coppice_proto)

# grpc++ is not built with sanitizers.
if(NOT COPPICE_SANITIZE)
  coppice_test(api_watch_grpcpp_test
    SOURCES watch/watch_grpcpp_test.cc
    DEPS api_watch_edge rpc_test_service coppice_proto_grpc)
endif()
