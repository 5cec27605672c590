#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <string>

#include "common/api/urls.h"
#include "common/io/net/connector.h"
#include "common/rpc/socket.h"

namespace coppice::attach {

// Scrape gets /metrics from a client URL of etcd, with HTTP/1.0. Thread: the loop's.
class Scrape final : private rpc::Socket::User {
 public:
  // Called once, and not from within the constructor. It must not destroy the Scrape.
  using Done = std::function<void(const Status& status, std::string body)>;

  Scrape(io::Loop& loop, const api::Url& url, const io::MakeStreamFilter& filter, Done done);
  ~Scrape() override;

 private:
  bool OnBytes(std::string_view bytes) override;
  void Produce(std::string& out, std::size_t size_max, rpc::Insertions* insertions) override;
  bool Finished() override { return false; }
  void OnClosed(std::string_view reason) override;

  const Done done_;
  std::string request_;
  std::string response_;
  std::optional<io::Connector> connector_;
  std::shared_ptr<rpc::Socket> socket_;
};

}  // namespace coppice::attach
