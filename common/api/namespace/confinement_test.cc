#include "common/api/namespace/confinement.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <deque>
#include <set>
#include <string>

#include "common/api/edge.h"
#include "common/api/errors.h"
#include "common/api/metadata.h"
#include "common/api/schema.h"
#include "common/api/testing/fake_call.h"
#include "common/base/coding.h"
#include "etcd/rpc.pb.h"

namespace coppice::api {
namespace {

using google::protobuf::Descriptor;
using google::protobuf::FieldDescriptor;

// Keys are bytes in etcd's API, and names are strings.
bool HasBytes(const Descriptor& message, std::set<const Descriptor*>& seen) {
  if (!seen.insert(&message).second) return false;
  for (int i = 0; i < message.field_count(); ++i) {
    const FieldDescriptor& field = *message.field(i);
    if (field.type() == FieldDescriptor::TYPE_BYTES) return true;
    if (field.message_type() != nullptr && HasBytes(*field.message_type(), seen)) return true;
  }
  return false;
}

TEST(Confinement, EveryMethodThatMayCarryKeysIsConfinedOrRefused) {
  for (const MethodInfo& info : Methods()) {
    SCOPED_TRACE(info.name);
    std::string name(info.path.substr(1));
    name[name.find('/')] = '.';
    const google::protobuf::MethodDescriptor* const method = Schema().FindMethodByName(name);
    ASSERT_NE(method, nullptr);
    std::set<const Descriptor*> seen;
    const bool bytes =
        HasBytes(*method->input_type(), seen) || HasBytes(*method->output_type(), seen);
    const Confinement confinement = ConfinementOf(info.method);
    EXPECT_NE(confinement, Confinement::kUndecided);
    if (confinement == Confinement::kRefused) {
      EXPECT_FALSE(info.to_node && info.client_streams) << "a RequestStream refuses nothing";
      continue;
    }
    EXPECT_EQ(confinement != Confinement::kNoKeys, bytes);
    EXPECT_EQ(confinement == Confinement::kByEdge, bytes && info.to_node);
  }
}

class ConfinedEdgeTest : public testing::Test {
 protected:
  void Listen(std::string_view query) {
    EdgeOptions options;
    options.limits.request_bytes_max = 1000;
    ASSERT_TRUE(ParseListenerDefault(query, options.listener_defaults.emplace_back()).ok());
    edge_ = std::make_unique<Edge>(node_, loop_, std::move(options));
    specs_ = edge_->Methods({});
  }
  FakeCall& Send(Method method, const google::protobuf::MessageLite& request) {
    FakeCall& call = calls_.emplace_back();
    call.connection_ = &connection_;
    for (const rpc::MethodSpec& spec : specs_) {
      if (spec.path == FindMethod(method)->path)
        spec.handler->OnMessage(call, request.SerializeAsString());
    }
    return call;
  }
  FakeCall& Get(const std::string& key) {
    etcdserverpb::RangeRequest range;
    range.set_key(key);
    return Send(Method::kRange, range);
  }
  void Answer(std::string_view response) { node_.repliers_.back()->Ok({&response, 1}, {}); }

  io::Loop loop_{"test"};
  rpc::ConnectionState connection_;
  std::deque<FakeCall> calls_;
  FakeNode node_;
  std::unique_ptr<Edge> edge_;
  std::vector<rpc::MethodSpec> specs_;
};

TEST_F(ConfinedEdgeTest, TheConsistencyIsChosenByTheClientsOwnKeys) {
  Listen("namespace=/a/&consistency=serializable&prefix=/locks/&prefix=/config/");
  Get("/config/x");
  EXPECT_EQ(node_.requests_.back().consistency.mode, ReadMode::kSerializable);
  EXPECT_EQ(BytesFieldOf(node_.requests_.back().bytes, 1), "/a//config/x");
  Get("/locks/x");
  EXPECT_EQ(node_.requests_.back().consistency.mode, ReadMode::kLinearizable);
  Get("/a//config/x");
  EXPECT_EQ(node_.requests_.back().consistency.mode, ReadMode::kLinearizable);
}

TEST_F(ConfinedEdgeTest, TheSizeLimitCountsTheNamespace) {
  Listen("namespace=" + std::string(100, 'n'));
  etcdserverpb::PutRequest put;
  put.set_key("k");
  put.set_value(std::string(950, 'v'));
  EXPECT_EQ(Send(Method::kPut, put).status_, ToStatus(EtcdError::kRequestTooLarge));
  EXPECT_TRUE(node_.requests_.empty());
}

TEST_F(ConfinedEdgeTest, ASharedResponseIsStrippedAsItsClientTakesIt) {
  Listen("namespace=/a/");
  etcdserverpb::RangeResponse full;
  full.mutable_header()->set_revision(77);
  for (int i = 0; i < 1000; ++i) {
    full.add_kvs()->set_key("/a/" + std::to_string(i));
    full.mutable_kvs(i)->set_value(std::string(1000, 'v'));
  }
  FakeCall& call = Get("k");
  const SharedBytes shared(full.SerializeAsString(), nullptr);
  node_.repliers_.back()->OnShared(shared);
  Answer(shared.view());
  EXPECT_LT(call.messages_.at(0).size(), shared.size() / 2);
  EXPECT_EQ(connection_.As<OwnRevisions>().read.revision, 77);
  auto* const sender = static_cast<CallState*>(call.context);
  while (!call.finished_) {
    call.unsent_ = 0;
    sender->OnDrained(call);
  }
  sender->OnDone();
  etcdserverpb::RangeResponse got;
  EXPECT_EQ(call.messages_[0].size(), call.announced_);
  ASSERT_TRUE(got.ParseFromString(call.messages_[0]));
  ASSERT_EQ(got.kvs_size(), 1000);
  EXPECT_EQ(got.kvs(999).key(), "999");
}

TEST_F(ConfinedEdgeTest, PermissionsNameFullKeysInsideTheNamespace) {
  Listen("namespace=/a/");
  const std::string to_the_end(1, '\0');
  const auto passes = [&](const std::string& key, const std::string& end) {
    etcdserverpb::AuthRoleGrantPermissionRequest grant;
    grant.mutable_perm()->set_key(key);
    grant.mutable_perm()->set_range_end(end);
    return !Send(Method::kRoleGrantPermission, grant).finished_;
  };
  EXPECT_TRUE(passes("/a/", "/a0"));
  EXPECT_TRUE(passes("/a/k", ""));
  EXPECT_FALSE(passes("k", ""));
  EXPECT_FALSE(passes("/a/", "/b"));
  EXPECT_FALSE(passes("/a/", to_the_end));

  const auto role_with = [](const std::vector<std::pair<std::string, std::string>>& ranges) {
    etcdserverpb::AuthRoleGetResponse role;
    for (const auto& [key, end] : ranges) {
      authpb::Permission& permission = *role.add_perm();
      permission.set_key(key);
      permission.set_range_end(end);
    }
    return role.SerializeAsString();
  };
  const FakeCall& call = Send(Method::kRoleGet, etcdserverpb::AuthRoleGetRequest());
  Answer(role_with({{"", to_the_end}, {"/", "/a/m"}, {"/a/k", ""}, {"/b/", "/b0"}, {"x", ""}}));
  EXPECT_EQ(call.messages_.at(0), role_with({{"/a/", "/a0"}, {"/a/", "/a/m"}, {"/a/k", ""}}));
}

TEST_F(ConfinedEdgeTest, CallsAboutAllKeysAreRefused) {
  Listen("namespace=/a/");
  const FakeCall& call = Send(Method::kTop, etcdserverpb::StatusRequest());
  EXPECT_EQ(call.status_.code(), StatusCode::kFailedPrecondition);
  EXPECT_THAT(std::string(MessageOf(call.status_)), testing::HasSubstr("has a namespace"));
  EXPECT_TRUE(node_.requests_.empty());
}

}  // namespace
}  // namespace coppice::api
