#include "common/replica/membership.h"

#include <algorithm>

#include "common/base/coding.h"

namespace coppice::replica {
namespace {

// Fields of a member, and of a MemberStart, which is one without an id.
constexpr std::uint32_t kId = 1;
constexpr std::uint32_t kName = 2;
constexpr std::uint32_t kPeerUrl = 3;
constexpr std::uint32_t kLearner = 4;
constexpr std::uint32_t kDirectory = 5;
constexpr std::uint32_t kJoining = 6;
// Fields of a membership.
constexpr std::uint32_t kMember = 1;
constexpr std::uint32_t kRemoved = 2;

constexpr std::size_t kListsOfRaft = 3;

std::string EncodeMember(const Member& member) {
  std::string out;
  PutIntField(out, kId, member.id.value());
  PutBytesField(out, kName, member.name);
  for (const std::string& url : member.peer_urls) PutBytesField(out, kPeerUrl, url);
  PutIntField(out, kLearner, member.learner ? 1 : 0);
  PutIntField(out, kDirectory, member.directory);
  PutIntField(out, kJoining, member.joining ? 1 : 0);
  return out;
}

bool DecodeMember(std::string_view bytes, Member& out) {
  WireReader in(bytes);
  for (WireField field; in.Next(field);) {
    if (field.type == WireType::kBytes) {
      if (field.number == kName) out.name = field.bytes;
      if (field.number == kPeerUrl) out.peer_urls.emplace_back(field.bytes);
      continue;
    }
    if (field.type != WireType::kVarint) return false;
    if (field.number == kId) out.id = NodeId(field.varint);
    if (field.number == kLearner) out.learner = field.varint != 0;
    if (field.number == kDirectory) out.directory = field.varint;
    if (field.number == kJoining) out.joining = field.varint != 0;
  }
  return !in.failed();
}

}  // namespace

const Member* Membership::Find(NodeId id) const {
  const auto found = std::find_if(members.begin(), members.end(),
                                  [id](const Member& member) { return member.id == id; });
  return found == members.end() ? nullptr : &*found;
}

bool Membership::HasRemoved(NodeId id) const {
  return std::find(removed.begin(), removed.end(), id) != removed.end();
}

std::string EncodeMembership(const Membership& membership) {
  std::string out;
  for (const Member& member : membership.members) {
    PutBytesField(out, kMember, EncodeMember(member));
  }
  for (const NodeId id : membership.removed) PutIntField(out, kRemoved, id.value());
  return out;
}

bool DecodeMembership(std::string_view bytes, Membership& out) {
  out = {};
  return ForEachField(
      bytes,
      [&out](std::uint32_t field, std::uint64_t id) {
        if (field == kRemoved) out.removed.emplace_back(id);
        return true;
      },
      [&out](std::uint32_t field, std::string_view member) {
        return field != kMember || DecodeMember(member, out.members.emplace_back());
      });
}

bool MembershipIn(std::string_view payload, Membership& out) {
  WireReader in(payload);
  std::uint8_t version = 0;
  if (!in.Fixed(version)) return false;
  for (std::size_t list = 0; list < kListsOfRaft; ++list) {
    std::uint16_t ids = 0;
    std::string_view skipped;
    if (!in.Fixed(ids) || !in.Raw(ids * sizeof(std::uint64_t), skipped)) return false;
  }
  std::string_view members;
  return in.Raw(in.left(), members) && DecodeMembership(members, out);
}

std::string EncodeMemberStart(const MemberStart& start) {
  Member member;
  member.name = start.name;
  member.peer_urls = start.peer_urls;
  member.directory = start.directory;
  return EncodeMember(member);
}

bool DecodeMemberStart(std::string_view bytes, MemberStart& out) {
  Member member;
  if (!DecodeMember(bytes, member)) return false;
  out = {std::move(member.peer_urls), std::move(member.name), member.directory};
  return out.directory != 0 && !out.peer_urls.empty();
}

}  // namespace coppice::replica
