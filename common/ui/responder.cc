#include "common/ui/responder.h"

#include <algorithm>
#include <utility>

namespace coppice::ui {
namespace {

constexpr Micros kAnswerKeptFor = 2500 * kMillisecond;
constexpr Micros kProxyAskInterval = 500 * kMillisecond;

// A proxy has a connection for each of its loops.
void AddOnce(const Figures& figures, Sample& sample) {
  if (sample.proxies_size() >= kProxiesMax) return;
  const bool known = std::any_of(sample.proxies().begin(), sample.proxies().end(),
                                 [&](const Figures& other) { return other.id() == figures.id(); });
  if (!known) *sample.add_proxies() = figures;
}

}  // namespace

Responder::Responder(io::Loop& loop, links::RequestServer& requests, Sampler& sampler,
                     std::function<void(NodeId)> on_stopping)
    : loop_(loop), requests_(requests), sampler_(sampler), on_stopping_(std::move(on_stopping)) {
  requests_.SetFigures(
      [this](io::Connection& connection, const io::Frame& frame) { OnFrame(connection, frame); });
}

void Responder::OnFrame(io::Connection& connection, const io::Frame& frame) {
  const NodeId sender(connection.peer().node_id);
  if (frame.type == io::kFiguresRequestFrame) {
    const FiguresRequest request = DecodeFiguresRequest(frame.payload);
    if (request.stopping()) {
      on_stopping_(sender);
      return SendSample(connection, {});  // only an acknowledgement
    }
    sampler_.Take(loop_, request, [this, id = connection.id()](const Sample& sample) {
      if (io::Connection* const asker = requests_.FindConnection(id)) {
        SendSample(*asker, sample);
      }
    });
    return;
  }
  Sample sample;
  if (!DecodeSample(frame.payload, sample) || sample.own().id() != sender.value()) return;
  if (std::ssize(answers_) < kProxiesMax || answers_.contains(sender)) {
    answers_[sender] = {loop_.now(), std::move(*sample.mutable_own())};
    if (sample.namespaces_size() > 0) namespaces_.Add(std::move(*sample.mutable_namespaces(0)));
  }
}

void Responder::AddProxies(const FiguresRequest& request, Sample& sample) {
  const Time now = loop_.now();
  std::erase_if(answers_,
                [now](const auto& each) { return now - each.second.at > kAnswerKeptFor; });
  std::set<std::uint64_t> digests;
  for (const auto& [id, answer] : answers_) {
    AddOnce(answer.figures, sample);
    digests.insert(answer.figures.namespaces_digest());
  }
  namespaces_.Retain(digests);
  for (const std::uint64_t digest : digests) namespaces_.Offer(digest, request, sample);
  if (now < ask_at_) return;
  ask_at_ = now + kProxyAskInterval;
  AskProxies();
}

void Responder::AskProxies() {
  // Only answers that will be kept are asked for. A proxy answers on one of its connections,
  // and some may be hung, so the limit is generous.
  int newcomers = std::ssize(answers_) < kProxiesMax ? 4 * kProxiesMax : 0;
  const FiguresRequest first = namespaces_.Request(/*with_proxies=*/false);
  requests_.ForEachConnection([&](io::Connection& connection) {
    const io::Hello& peer = connection.peer();
    if (peer.role != NodeRole::kProxy) return;
    if (const auto known = answers_.find(NodeId(peer.node_id)); known != answers_.end()) {
      const std::uint64_t digest = known->second.figures.namespaces_digest();
      RequestFigures(connection, digest == 0 || namespaces_.Has(digest) ? FiguresRequest() : first);
    } else if (newcomers > 0) {
      --newcomers;
      RequestFigures(connection, first);
    }
  });
}

}  // namespace coppice::ui
