#include "common/api/reflection.h"

#include <google/protobuf/descriptor.pb.h>

#include <algorithm>
#include <set>

#include "common/api/schema.h"
#include "common/base/coding.h"

namespace coppice::api {
namespace {

using google::protobuf::FileDescriptor;

// Field numbers of grpc/reflection/v1/reflection.proto.
enum RequestField : std::uint32_t { kFileByName = 3, kFileOfSymbol = 4, kListServices = 7 };
enum ResponseField : std::uint32_t { kRequest = 2, kFiles = 4, kServices = 6, kError = 7 };

// What is imported comes along, each file once.
void AddFile(const FileDescriptor& file, std::set<const FileDescriptor*>& added, std::string& out) {
  if (!added.insert(&file).second) return;
  google::protobuf::FileDescriptorProto description;
  file.CopyTo(&description);
  PutBytesField(out, 1, description.SerializeAsString());
  for (int i = 0; i < file.dependency_count(); ++i) AddFile(*file.dependency(i), added, out);
}

std::string NotFound(std::string_view what) {
  std::string error;
  PutIntField(error, 1, static_cast<std::uint64_t>(StatusCode::kNotFound));
  PutBytesField(error, 2, std::string("not found: ") + std::string(what));
  return error;
}

}  // namespace

std::vector<rpc::MethodSpec> Reflection::AddTo(std::vector<rpc::MethodSpec> methods) {
  for (const char* version : {"v1", "v1alpha"}) {
    methods.push_back(
        {std::string("/grpc.reflection.") + version + ".ServerReflection/ServerReflectionInfo",
         true, true, this});
  }
  for (const rpc::MethodSpec& method : methods) {
    const std::string service = method.path.substr(1, method.path.rfind('/') - 1);
    if (std::find(services_.begin(), services_.end(), service) == services_.end()) {
      services_.push_back(service);
    }
  }
  return methods;
}

std::string Reflection::Services() const {
  std::string list;
  for (const std::string& name : services_) {
    std::string service;
    PutBytesField(service, 1, name);
    PutBytesField(list, 1, service);
  }
  return list;
}

void Reflection::OnMessage(rpc::Call& call, std::string_view message) {
  WireReader reader(message);
  std::uint32_t asked = 0;
  std::string_view what;
  for (WireField field; reader.Next(field);) {
    const bool known = field.number >= kFileByName && field.number <= kListServices;
    if (!known || field.type != WireType::kBytes) continue;
    asked = field.number;
    what = field.bytes;
  }
  if (reader.failed()) {
    return call.Finish(MakeStatus(StatusCode::kInternal, "grpc: malformed reflection request"));
  }
  const FileDescriptor* file = nullptr;
  if (asked == kFileByName) file = Schema().FindFileByName(std::string(what));
  if (asked == kFileOfSymbol) file = Schema().FindFileContainingSymbol(std::string(what));
  std::string response;
  PutBytesField(response, kRequest, message);
  if (asked == kListServices) {
    PutBytesField(response, kServices, Services());
  } else if (file != nullptr) {
    std::set<const FileDescriptor*> added;
    std::string files;
    AddFile(*file, added, files);
    PutBytesField(response, kFiles, files);
  } else {
    PutBytesField(response, kError, NotFound(what));
  }
  const std::string_view pieces[] = {response};
  call.Write(pieces);
}

void Reflection::OnShutdown(rpc::Call& call) {
  call.Finish(MakeStatus(StatusCode::kUnavailable, "the server is stopping"));
}

}  // namespace coppice::api
