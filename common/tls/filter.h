#pragma once

#include <memory>
#include <string>
#include <string_view>

#include "common/io/stream_filter.h"
#include "common/tls/context.h"

namespace coppice::tls {

// Filter speaks TLS on one connection, by OpenSSL, which reads and writes the stream's own buffers.
class Filter final : public io::StreamFilter {
 public:
  // `host`: whom we connect to; empty: we are the server.
  Filter(std::shared_ptr<const Context> context, const std::string& host);
  ~Filter() override;

  State Receive(std::string_view wire, std::string& plain, std::string& answer) override;
  bool Send(std::string_view plain, std::string& wire) override;
  void End(std::string& wire) override;

  std::string failure() const override { return failure_; }
  std::size_t held_bytes() const override;
  std::string_view protocol() const override;
  std::string_view peer_name() const override { return peer_name_; }

 private:
  static BIO_METHOD* Method();
  static int ReadWire(BIO* bio, char* out, int size);
  static int WriteWire(BIO* bio, const char* bytes, int size);

  void Create();
  void Name(const std::string& host);
  void Shake();
  void Read(std::string& plain);
  // After a call of OpenSSL's that returned `result`. False: it needs more bytes, or is over.
  bool Went(int result);
  void Fail();

  const std::shared_ptr<const Context> context_;
  const bool server_;
  SSL* ssl_ = nullptr;  // a server has none until the client speaks
  State state_ = State::kHandshake;
  std::string_view in_;         // during a call
  std::string* out_ = nullptr;  // during a call
  std::string peer_name_;
  std::string failure_;
};

}  // namespace coppice::tls
