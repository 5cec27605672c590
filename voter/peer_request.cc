#include "voter/peer_request.h"

#include <utility>

namespace coppice::voter {

PeerRequest::PeerRequest(io::Loop& loop, io::Transport& transport, const PeerAddress& peer,
                         What what, Rng rng, Done done)
    : loop_(loop),
      what_(std::move(what)),
      done_(std::move(done)),
      status_(MakeStatus(StatusCode::kDeadlineExceeded, "it does not answer")) {
  links::Link::Options address = peer.LinkFor(io::ConnectionClass::kRequest);
  address.redial = false;
  links::Backend::Observer& observer = *this;
  backend_.emplace(loop_, transport, address, observer, rng);
  backend_->Start();
  Tell(loop_.now() + what_.patience);
}

PeerRequest::~PeerRequest() {
  over_ = true;  // what the backend leaves unanswered is no answer
  backend_.reset();
}

void PeerRequest::Tell(Time at) {
  timer_.At(at, [this] {
    over_ = true;
    const Done done = std::move(done_);
    const Status status = std::move(status_);
    const std::string response = std::move(response_);
    done(status, response);
  });
}

void PeerRequest::OnUp(links::Backend& /*backend*/) {
  api::Request request;
  request.method = what_.method;
  request.principal = api::kClusterPrincipal;
  request.deadline = loop_.now() + what_.patience;
  api::MakeOwnRequest(*this, request, what_.bytes, *this);
}

void PeerRequest::Serve(const api::Request& request, std::unique_ptr<api::Replier> replier) {
  backend_->Send(request, std::move(replier), links::Backend::Keep::kNo);
}

void PeerRequest::OnAnswer(const Status& status, std::string_view response) {
  if (std::exchange(over_, true)) return;
  status_ = status;
  response_ = response;
  Tell(loop_.now());
}

void PeerRequest::OnDown(links::Backend& /*backend*/, const Status& reason,
                         std::vector<links::Unanswered> left) {
  // Whatever ended the connection is no answer of the voter's.
  const Status lost = MakeStatus(StatusCode::kUnavailable, MessageOf(reason));
  if (left.empty()) return OnAnswer(lost, {});
  for (links::Unanswered& each : left) each.replier->Fail(lost);
}

}  // namespace coppice::voter
