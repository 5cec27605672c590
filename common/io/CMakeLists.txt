find_package(Boost 1.74 REQUIRED)
find_package(OpenSSL REQUIRED)

coppice_library(io
  SOURCES
    activity.cc
    asio_context.cc
    cgroup.cc
    cpus.cc
    descriptor_waits.cc
    fair_order.cc
    fair_queue.cc
    hang_detector.cc
    hang_finder.cc
    listen.cc
    loop.cc
    newcomer_work.cc
    service_order.cc
    settings_file.cc
    reservation.cc
    standby_threads.cc
    stream.cc
    thread_cpu.cc
    threads.cc
    ticker.cc
    turns.cc
    watchdog.cc
    disk/replace_file.cc
    net/address.cc
    net/connector.cc
    net/resolver.cc
    net/srv.cc
    testing/memory_transport.cc
    transport/asio_connection.cc
    transport/asio_transport.cc
    transport/envelope.cc
    transport/frame.cc
    transport/frame_writer.cc
    transport/handshake_failures.cc
    transport/hello.cc
    transport/restored_state.cc
    transport/liveness.cc
    transport/peer_gate.cc
    transport/peer_secret.cc
    transport/round_trip.cc
  DEPS base absl::any_invocable absl::function_ref Boost::headers OpenSSL::Crypto Threads::Threads resolv)
target_link_libraries(io PRIVATE coppice_control)

# The kernel's tcp.h and the C library's exclude each other; resolv.h defines many short macros.
set_source_files_properties(net/srv.cc transport/round_trip.cc PROPERTIES
  SKIP_UNITY_BUILD_INCLUSION ON SKIP_PRECOMPILE_HEADERS ON)

coppice_test(io_test
  SOURCES
    cgroup_test.cc
    descriptor_waits_test.cc
    fair_order_test.cc
    fair_queue_test.cc
    hang_finder_test.cc
    listen_test.cc
    loop_test.cc
    newcomer_test.cc
    service_order_test.cc
    stream_test.cc
    thread_cpu_test.cc
    ticker_test.cc
    timer_test.cc
    watchdog_test.cc
    net/connector_test.cc
    testing/memory_transport_test.cc
    transport/asio_connection_test.cc
    transport/asio_transport_test.cc
    transport/send_stage_test.cc
    transport/envelope_test.cc
    transport/frame_test.cc
    transport/handshake_failures_test.cc
    transport/hello_test.cc
    transport/liveness_test.cc
    transport/peer_gate_test.cc
    transport/peer_secret_test.cc
  DEPS io
  LABELS threads
  APART)

coppice_library(disk
  SOURCES disk/posix_disk.cc testing/memory_disk.cc
  DEPS base)

coppice_test(disk_test
  SOURCES disk/posix_disk_test.cc testing/memory_disk_test.cc
  DEPS disk)
