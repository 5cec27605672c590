# The wire's messages and, for what links grpc++, its stubs.
#
#   coppice_proto       messages only, on protobuf's lite runtime: no descriptors, no reflection, a
#                       smaller process. Include "etcd/rpc.pb.h".
#   coppice_proto_grpc  grpc++ client and server stubs, for client and tests. Include
#                       "etcd/rpc.grpc.pb.h".
#   coppice_control     the control messages between nodes. Link it privately, and include
#                       "control.pb.h" only in source files.
#   coppice_report      the nodes' figures and the report of the cluster, with reflection for its JSON.

find_package(Protobuf REQUIRED)
find_program(GRPC_CPP_PLUGIN grpc_cpp_plugin REQUIRED)
if(COPPICE_GRPC_PACKAGES)
  set(grpc_libraries gRPC::grpc++)
else()
  find_library(GRPCPP_LIBRARY grpc++ REQUIRED)
  find_library(GRPC_LIBRARY grpc REQUIRED)
  find_library(GPR_LIBRARY gpr REQUIRED)
  set(grpc_libraries ${GRPCPP_LIBRARY} ${GRPC_LIBRARY} ${GPR_LIBRARY})
endif()

set(messages etcd/kv etcd/auth etcd/rpc etcd/lock etcd/election etcd/health coppice)
set(services etcd/rpc etcd/lock etcd/election etcd/health coppice)
set(generated "${CMAKE_CURRENT_BINARY_DIR}/generated")
file(MAKE_DIRECTORY "${generated}/etcd")

set(protos ${messages})
list(TRANSFORM protos PREPEND "${CMAKE_CURRENT_SOURCE_DIR}/")
list(TRANSFORM protos APPEND ".proto")

foreach(name IN LISTS messages)
  add_custom_command(
    OUTPUT "${generated}/${name}.pb.cc" "${generated}/${name}.pb.h"
    COMMAND protobuf::protoc "--proto_path=${CMAKE_CURRENT_SOURCE_DIR}" "--cpp_out=${generated}"
            "${CMAKE_CURRENT_SOURCE_DIR}/${name}.proto"
    DEPENDS ${protos}
    VERBATIM)
  list(APPEND message_sources "${generated}/${name}.pb.cc")
endforeach()
foreach(name IN LISTS services)
  add_custom_command(
    OUTPUT "${generated}/${name}.grpc.pb.cc" "${generated}/${name}.grpc.pb.h"
    COMMAND protobuf::protoc "--proto_path=${CMAKE_CURRENT_SOURCE_DIR}" "--grpc_out=${generated}"
            "--plugin=protoc-gen-grpc=${GRPC_CPP_PLUGIN}"
            "${CMAKE_CURRENT_SOURCE_DIR}/${name}.proto"
    DEPENDS ${protos}
    VERBATIM)
  list(APPEND service_sources "${generated}/${name}.grpc.pb.cc")
endforeach()
foreach(name control report)
  add_custom_command(
    OUTPUT "${generated}/${name}.pb.cc" "${generated}/${name}.pb.h"
    COMMAND protobuf::protoc "--proto_path=${CMAKE_CURRENT_SOURCE_DIR}" "--cpp_out=${generated}"
            "${CMAKE_CURRENT_SOURCE_DIR}/${name}.proto"
    DEPENDS ${name}.proto
    VERBATIM)
endforeach()
# For clang-tidy, which needs the headers but no object code.
add_custom_target(coppice_proto_headers
  DEPENDS ${message_sources} ${service_sources} "${generated}/control.pb.cc" "${generated}/report.pb.cc")

# All messages by name, for those who make them of JSON (common/api/http/gateway): the lite runtime knows no
# names.
set(descriptors "${CMAKE_CURRENT_BINARY_DIR}/descriptors")
set(described ${protos} "${CMAKE_CURRENT_SOURCE_DIR}/reflection/v1.proto"
              "${CMAKE_CURRENT_SOURCE_DIR}/reflection/v1alpha.proto")
add_custom_command(
  OUTPUT "${descriptors}.cc"
  COMMAND protobuf::protoc "--proto_path=${CMAKE_CURRENT_SOURCE_DIR}" --include_imports
          "--descriptor_set_out=${descriptors}.bin" ${described}
  COMMAND "${CMAKE_COMMAND}" "-DIN=${descriptors}.bin" "-DOUT=${descriptors}.cc" -P
          "${CMAKE_CURRENT_SOURCE_DIR}/embed.cmake"
  DEPENDS ${described} "${CMAKE_CURRENT_SOURCE_DIR}/embed.cmake"
  VERBATIM)
add_library(coppice_descriptors STATIC "${descriptors}.cc")
target_include_directories(coppice_descriptors PUBLIC "${CMAKE_CURRENT_SOURCE_DIR}")

# Not warned about, and not sanitized, as the library behind them is not: they are a tenth of what a
# sanitizer's build compiles.
add_library(coppice_generated_flags INTERFACE)
target_compile_options(coppice_generated_flags INTERFACE -w -fno-omit-frame-pointer)

add_library(coppice_proto STATIC ${message_sources})
target_include_directories(coppice_proto SYSTEM PUBLIC "$<BUILD_INTERFACE:${generated}>")
target_link_libraries(coppice_proto
  PRIVATE $<BUILD_INTERFACE:coppice_generated_flags>
  PUBLIC protobuf::libprotobuf-lite)

add_library(coppice_control STATIC EXCLUDE_FROM_ALL "${generated}/control.pb.cc")
target_include_directories(coppice_control SYSTEM PUBLIC "${generated}")
target_link_libraries(coppice_control PRIVATE coppice_generated_flags PUBLIC protobuf::libprotobuf-lite)

add_library(coppice_report STATIC EXCLUDE_FROM_ALL "${generated}/report.pb.cc")
target_include_directories(coppice_report SYSTEM PUBLIC "${generated}")
target_link_libraries(coppice_report PRIVATE coppice_generated_flags PUBLIC protobuf::libprotobuf)

add_library(coppice_proto_grpc STATIC ${service_sources})
target_compile_options(coppice_proto_grpc PRIVATE ${COPPICE_TOOL_FLAGS})  # no server links it
target_link_libraries(coppice_proto_grpc
  PRIVATE $<BUILD_INTERFACE:coppice_generated_flags>
  PUBLIC coppice_proto ${grpc_libraries} protobuf::libprotobuf)
