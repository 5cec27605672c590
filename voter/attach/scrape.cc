#include "voter/attach/scrape.h"

#include <fmt/format.h>

#include <utility>
#include <vector>

namespace coppice::attach {
namespace {

constexpr std::size_t kMetricsBytesMax = 8U << 20;
constexpr Micros kScrapeConnectWithin = 10 * kSecond;

}  // namespace

Scrape::Scrape(io::Loop& loop, const api::Url& url, const io::MakeStreamFilter& filter, Done done)
    : done_(std::move(done)),
      request_(fmt::format("GET /metrics HTTP/1.0\r\nHost: {}\r\n\r\n",
                           url.port == 0 ? "localhost" : url.Authority())) {
  io::Connector::Events events;
  events.on_connected = [this, &loop, filter](io::Stream stream, const io::HostPort& address) {
    if (filter) stream.SetFilter(filter(address.ServerName()));
    rpc::Socket::User& user = *this;
    socket_ =
        std::make_shared<rpc::Socket>(loop, std::move(stream), user, rpc::Socket::Side::kClient);
    socket_->Start();
    socket_->WakeFlush();
    connector_.reset();
  };
  events.on_failed = [this](const io::Connector::Failure& failure) {
    done_(MakeStatus(StatusCode::kUnavailable, "cannot connect to " + failure.causes), {});
  };
  connector_.emplace(loop, io::Resolver::System(), std::vector{url.Address()}, kScrapeConnectWithin,
                     std::move(events));
}

Scrape::~Scrape() {
  if (socket_ != nullptr) socket_->Close();
}

void Scrape::Produce(std::string& out, std::size_t /*size_max*/, rpc::Insertions* /*insertions*/) {
  out += std::exchange(request_, {});
}

bool Scrape::OnBytes(std::string_view bytes) {
  response_ += bytes;
  return response_.size() < kMetricsBytesMax;
}

void Scrape::OnClosed(std::string_view reason) {
  socket_.reset();
  const std::size_t body = response_.find("\r\n\r\n");
  if (response_.starts_with("HTTP/1.") && response_.find(" 200") == 8 && body != response_.npos) {
    return done_(OkStatus(), response_.substr(body + 4));
  }
  done_(MakeStatus(StatusCode::kUnavailable,
                   response_.empty() ? reason : "this URL does not serve them"),
        {});
}

}  // namespace coppice::attach
