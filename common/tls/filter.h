#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <string_view>

#include "common/io/revocable.h"
#include "common/tls/context.h"

namespace coppice::tls {

// CrlSource tells open connections of the CRLs that were loaded after their handshake. Thread: any.
class CrlSource {
 public:
  virtual ~CrlSource() = default;
  // Returns the number of successful reloads. It is cheap enough to call for every record.
  virtual std::uint64_t PollReloads() = 0;
  virtual std::shared_ptr<const Context> Loaded() = 0;
};

// Filter speaks TLS on one connection, by OpenSSL, which reads and writes the stream's own buffers.
class Filter final : public io::RevocableFilter {
 public:
  // `host`: whom we connect to; empty: we are the server. `crls` is null if there is no CRL file.
  Filter(std::shared_ptr<const Context> context, const std::string& host,
         std::shared_ptr<CrlSource> crls);
  ~Filter() override;

  State Receive(std::string_view wire, std::string& plain, std::string& answer) override;
  bool Send(std::string_view plain, std::string& wire) override;
  void End(std::string& wire) override;

  std::string failure() const override { return failure_; }
  std::size_t held_bytes() const override;
  std::string_view protocol() const override;
  std::string_view peer_name() const override { return peer_name_; }
  bool IsRevoked() const override;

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
  void FailIfRevoked();

  const std::shared_ptr<const Context> context_;
  const std::shared_ptr<CrlSource> crls_;
  mutable std::uint64_t checked_reloads_ = 0;  // `revoked_` holds as of this reload
  mutable bool revoked_ = false;
  const bool server_;
  SSL* ssl_ = nullptr;  // a server has none until the client speaks
  State state_ = State::kHandshake;
  std::string_view in_;         // during a call
  std::string* out_ = nullptr;  // during a call
  std::string peer_name_;
  std::string failure_;
};

}  // namespace coppice::tls
