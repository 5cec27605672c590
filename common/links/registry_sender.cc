#include "common/links/registry_sender.h"

#include "common/replica/replica_wire.h"

namespace coppice::links {

using replica::RegistryFeed;

void RegistrySender::SendChanges() {
  std::vector<RegistryFeed::Message> messages;
  feed_.SendChanges(messages);
  Send(messages);
}

void RegistrySender::Describe(replica::NodeState& state) const {
  state.registry_version = version();
  state.registry_sent = feed_.sent_version();
  state.proxies = feed_.registry().proxies();
}

void RegistrySender::OnFollow(io::Connection& connection, std::string_view payload) {
  replica::RegistryFollow follow;
  if (!replica::DecodeRegistryFollow(payload, follow)) {
    return connection.Close(MakeStatus(StatusCode::kDataLoss, "malformed registry frame"));
  }
  if (follow.end) return OnClosed(connection);
  followers_[connection.id()] = &connection;
  std::vector<RegistryFeed::Message> messages;
  if (follow.partial) {
    feed_.FollowPartially(connection.id(), follow.version,
                          {NodeId(connection.peer().node_id), std::move(follow.name)}, messages);
  } else {
    feed_.Follow(connection.id(), follow.version, messages);
  }
  Send(messages);
}

void RegistrySender::OnClosed(const io::Connection& connection) {
  followers_.erase(connection.id());
  feed_.Leave(connection.id());
}

void RegistrySender::Send(const std::vector<RegistryFeed::Message>& messages) {
  for (const RegistryFeed::Message& message : messages) {
    io::Connection& connection = *followers_.at(message.connection);
    for (const std::string& payload : *message.frames) {
      io::Frame frame;
      frame.type = io::FrameType::kRegistry;
      frame.flags = &payload == &message.frames->back() ? 0 : io::kFlagMore;
      frame.payload = payload;
      connection.Send(frame);
    }
  }
}

}  // namespace coppice::links
