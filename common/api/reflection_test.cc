#include "common/api/reflection.h"

#include <gmock/gmock.h>
#include <google/protobuf/descriptor.pb.h>
#include <gtest/gtest.h>

#include "common/api/testing/fake_call.h"
#include "common/base/coding.h"

namespace coppice::api {
namespace {

using ::testing::ElementsAre;

// The values of a message's field.
std::vector<std::string> Values(std::string_view message, std::uint32_t wanted) {
  std::vector<std::string> values;
  WireReader reader(message);
  for (WireField field; reader.Next(field);) {
    if (field.number == wanted) values.emplace_back(field.bytes);
  }
  return values;
}

std::string Ask(Reflection& reflection, std::uint32_t field, std::string_view what) {
  FakeCall call;
  std::string request;
  PutBytesField(request, field, what);
  reflection.OnMessage(call, request);
  return call.messages_.at(0);
}

TEST(Reflection, ListsServicesAndDescribesThem) {
  Reflection reflection;
  const auto methods = reflection.AddTo({{"/etcdserverpb.KV/Range", false, false, nullptr},
                                         {"/etcdserverpb.KV/Put", false, false, nullptr}});
  EXPECT_EQ(methods.size(), 4U);
  std::vector<std::string> names;
  for (const std::string& service : Values(Values(Ask(reflection, 7, "*").data(), 6).at(0), 1)) {
    names.push_back(Values(service, 1).at(0));
  }
  EXPECT_THAT(names, ElementsAre("etcdserverpb.KV", "grpc.reflection.v1.ServerReflection",
                                 "grpc.reflection.v1alpha.ServerReflection"));
  for (const std::string& name : names) {
    EXPECT_EQ(Values(Ask(reflection, 4, name), 4).size(), 1U) << name;
  }

  const std::string files = Values(Ask(reflection, 4, "etcdserverpb.KV.Range"), 4).at(0);
  std::vector<std::string> packages;
  for (const std::string& file : Values(files, 1)) {
    google::protobuf::FileDescriptorProto description;
    ASSERT_TRUE(description.ParseFromString(file));
    packages.push_back(description.package());
  }
  EXPECT_EQ(packages.at(0), "etcdserverpb");
  EXPECT_GT(packages.size(), 1U) << "what it imports comes too";
  EXPECT_EQ(Values(Ask(reflection, 4, "no.Such"), 7).size(), 1U);
}

}  // namespace
}  // namespace coppice::api
