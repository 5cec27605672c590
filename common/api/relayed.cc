#include "common/api/relayed.h"

#include <array>
#include <span>
#include <string>
#include <utility>

#include "common/api/methods.h"
#include "common/api/wire/parse.h"
#include "common/base/coding.h"
#include "common/base/recycled.h"

namespace coppice::api {
namespace {

// A backup is raw bytes. Responses of coppice.Admin and those between nodes have no header.
bool HasResponseHeader(Method method) {
  return method != Method::kSnapshot && method < Method::kClusterStatus &&
         method != Method::kState && method != Method::kSessionsUsed &&
         method != Method::kMemberStart && method != Method::kMemberReplace;
}

class MarkingReplier final : public ForwardingReplier, public Recycled<MarkingReplier> {
 public:
  MarkingReplier(const Request& request, io::Loop& loop, HighWaterMarks& marks,
                 std::unique_ptr<Replier> replier)
      : ForwardingReplier(std::move(replier)),
        method_(request.method),
        compact_request_(method_ == Method::kCompact ? request.bytes : std::string_view()),
        loop_(loop),
        marks_(marks) {}

  void Ok(std::span<const std::string_view> pieces, const Served& served) override {
    Mark(pieces.empty() ? std::string_view() : pieces.front());
    replier_->Ok(pieces, served);
  }
  void Parts(std::uint64_t total, std::unique_ptr<PartSource> source) override {
    Mark(source->Peek());
    replier_->Parts(total, std::move(source));
  }

 private:
  void Mark(std::string_view response) {
    ResponseHeader header;
    if (ReadResponseHeader(method_, response, header) != 0) marks_.revision.Raise(header.revision);
    MarkSuccess(method_, compact_request_, loop_, marks_);
  }

  const Method method_;
  const std::string compact_request_;
  io::Loop& loop_;
  HighWaterMarks& marks_;
};

std::size_t ParseResponseHeader(std::string_view response, ResponseHeader& out) {
  WireReader message(response);
  std::uint32_t field = 0;
  WireType type{};
  std::string_view header;
  if (!message.Tag(field, type) || field != 1 || type != WireType::kBytes ||
      !message.Bytes(header)) {
    return 0;
  }
  for (WireReader fields(header); !fields.done();) {
    std::uint64_t value = 0;
    if (!fields.Tag(field, type) || type != WireType::kVarint || !fields.Varint(value)) return 0;
    if (field == 1) out.cluster_id = value;
    if (field == 2) out.member_id = NodeId(value);
    if (field == 3) out.revision = static_cast<Revision>(value);
    if (field == 4) out.raft_term = Term(value);
  }
  return response.size() - message.left();
}

}  // namespace

// A backend's responses have the same header until the next write, and comparing it is ten times
// cheaper than decoding its two random IDs.
std::size_t ReadResponseHeader(Method method, std::string_view response, ResponseHeader& out) {
  struct Parsed {
    std::array<char, 48> bytes{};
    std::size_t size = 0;
    ResponseHeader header{};
  };
  thread_local Parsed last;
  if (!HasResponseHeader(method)) return 0;
  std::size_t size = last.size;
  if (size == 0 || !response.starts_with({last.bytes.data(), size})) {
    last.header = {};
    size = ParseResponseHeader(response, last.header);
    last.size = size <= last.bytes.size() ? response.copy(last.bytes.data(), size) : 0;
  }
  out = last.header;
  return size;
}

void MarkSuccess(Method method, std::string_view request, io::Loop& loop, HighWaterMarks& marks) {
  if (method == Method::kCompact) {
    ParsedCompact compact;
    if (ParseCompact(request, compact).ok()) marks.compaction.Raise(compact.op.revision);
  } else if (method >= Method::kAuthEnable && method <= Method::kRoleRevokePermission &&
             FindMethod(method)->writes) {
    const Time now = loop.Refresh();  // the turn's time may be from before the commit
    marks.rules_changed_at.Raise(now);
    if (method == Method::kAuthEnable) marks.auth_enabled_at.Raise(now);
  }
}

std::unique_ptr<Replier> MarkResponse(const Request& request, io::Loop& loop, HighWaterMarks& marks,
                                      std::unique_ptr<Replier> replier) {
  return std::make_unique<MarkingReplier>(request, loop, marks, std::move(replier));
}

}  // namespace coppice::api
