#include <cstdio>

#include "client/ctl/printer.h"

namespace coppice::ctl {
namespace {

// ProtobufPrinter writes each response in wire format, with nothing between responses. The
// responses to member remove, update and promote have the same fields as that to member list.
class ProtobufPrinter final : public Printer {
 public:
  ProtobufPrinter() : Printer("protobuf") {}

  Outcome Watch(const etcdserverpb::WatchResponse& reply) override {
    etcdserverpb::WatchResponse shown = reply;
    shown.clear_watch_id();  // etcdctl omits these fields.
    shown.clear_cancel_reason();
    return Encode(shown);
  }
  Outcome MemberAdded(const std::string&, const etcdserverpb::MemberAddResponse& reply) override {
    return Encode(reply);
  }
  Outcome AuthChanged(const std::string&, const etcdserverpb::ResponseHeader& header) override {
    etcdserverpb::AuthUserAddResponse reply;  // Each of these responses is only a header.
    *reply.mutable_header() = header;
    return Encode(reply);
  }

  bool ShowsCount() const override { return true; }

 protected:
  Outcome Encode(const google::protobuf::MessageLite& message) override {
    const std::string bytes = message.SerializeAsString();
    std::fwrite(bytes.data(), 1, bytes.size(), stdout);
    return {};
  }
};

}  // namespace

std::unique_ptr<Printer> MakeProtobufPrinter() {
  return std::make_unique<ProtobufPrinter>();
}

}  // namespace coppice::ctl
