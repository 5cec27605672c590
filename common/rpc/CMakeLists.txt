find_package(Boost 1.74 REQUIRED)
find_package(OpenSSL REQUIRED)
find_package(PkgConfig REQUIRED)
find_package(ZLIB REQUIRED)
pkg_check_modules(NGHTTP2 REQUIRED IMPORTED_TARGET libnghttp2)

coppice_library(rpc
  SOURCES
    # The first eight are one unity source, so that a call's parts are inlined into it.
    call.cc
    call_memory.cc
    connection_admission.cc
    deadlines.cc
    framing.cc
    inflate.cc
    response_writer.cc
    upload.cc
    block_runs.cc
    header_field.cc
    nghttp2_memory.cc
    receive_windows.cc
    request_head.cc
    server.cc
    server_core.cc
    session.cc
    acceptor.cc
    client.cc
    client_session.cc
    connection.cc
    socket.cc
    proxy_header.cc
    http/access.cc
    http/http1.cc
    http/http1_parser.cc
    http/json_splitter.cc
    http/plain_call.cc
    http/plain_streams.cc
    http/route.cc
    http/websocket.cc
    http/websocket_codec.cc
    http/websocket_handshake.cc
  DEPS io base ZLIB::ZLIB PkgConfig::NGHTTP2 Boost::headers absl::flat_hash_map fmt::fmt
       absl::strings OpenSSL::Crypto)
# In a larger source, g++ inlines less of what every request runs.
set_target_properties(rpc PROPERTIES UNITY_BUILD_BATCH_SIZE 8)

coppice_library(rpc_test_service
  SOURCES testing/raw_client.cc testing/test_client.cc testing/test_service.cc
  DEPS rpc)

coppice_test(rpc_test
  SOURCES
    admission_random_test.cc
    attack_test.cc
    block_runs_test.cc
    buffers_test.cc
    burst_test.cc
    client_test.cc
    connection_age_test.cc
    connection_errors_test.cc
    deadlines_test.cc
    delivery_test.cc
    filter_test.cc
    framing_test.cc
    loop_choice_test.cc
    probe_ack_test.cc
    proxy_header_test.cc
    receive_windows_test.cc
    reply_queue_test.cc
    request_head_test.cc
    room_test.cc
    socket_test.cc
    truncation_test.cc
    upload_test.cc
    http/http1_call_test.cc
    http/http1_test.cc
    http/http1_upload_test.cc
    http/plain_streams_test.cc
    http/route_test.cc
    http/websocket_test.cc
  DEPS rpc_test_service
  LABELS threads)

coppice_test(rpc_allocation_test
  SOURCES allocation_test.cc
  DEPS rpc)

# grpc++ as the peer: the proof that the wire is right. It is not built with sanitizers.
if(NOT COPPICE_SANITIZE)
  # pkg-config takes over a minute to expand grpc++'s dependencies.
  find_library(GRPCPP_LIBRARY grpc++ REQUIRED)
  find_library(GRPC_LIBRARY grpc REQUIRED)
  find_library(GPR_LIBRARY gpr REQUIRED)
  coppice_test(rpc_grpcpp_test
    SOURCES testing/grpcpp_client.cc grpcpp_server_test.cc grpcpp_test.cc
    DEPS rpc_test_service ${GRPCPP_LIBRARY} ${GRPC_LIBRARY} ${GPR_LIBRARY} absl::cord
      absl::synchronization)
endif()
