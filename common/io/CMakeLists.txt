find_package(Boost 1.74 REQUIRED)
find_package(OpenSSL REQUIRED)

coppice_library(io
  SOURCES activity.cc fair_order.cc loop.cc watchdog.cc cgroup.cc cpus.cc thread_cpu.cc turns.cc frame.cc envelope.cc
          hello.cc listen.cc liveness.cc memory_transport.cc replace_file.cc round_trip.cc stream.cc asio_connection.cc
          asio_transport.cc
  DEPS base absl::any_invocable Boost::headers OpenSSL::Crypto Threads::Threads)

# The kernel's tcp.h and the C library's exclude each other.
set_source_files_properties(round_trip.cc PROPERTIES
  SKIP_UNITY_BUILD_INCLUSION ON SKIP_PRECOMPILE_HEADERS ON)

coppice_test(io_test
  SOURCES fair_order_test.cc loop_test.cc thread_cpu_test.cc watchdog_test.cc frame_test.cc envelope_test.cc hello_test.cc
          liveness_test.cc memory_transport_test.cc stream_test.cc asio_connection_test.cc asio_transport_test.cc
  DEPS io
  LABELS threads
  APART)

coppice_library(disk
  SOURCES posix_disk.cc memory_disk.cc
  DEPS base)

coppice_test(disk_test
  SOURCES posix_disk_test.cc memory_disk_test.cc
  DEPS disk)
