#pragma once

#include <memory>
#include <string>
#include <vector>

#include "common/base/status.h"
#include "common/tls/certificate.h"
#include "common/tls/credentials.h"
#include "common/tls/validity.h"

namespace coppice::tls {

// Context is what all connections share that read the same files: as clients, and as servers. It
// does not change; what is read anew is another one. Thread: any.
class Context {
 public:
  static StatusOr<std::shared_ptr<const Context>> Read(const Options& options);

  SSL_CTX& server() const { return *server_; }  // only where there is something to show
  SSL_CTX& client() const { return *client_; }
  bool reports_peer_name() const { return options_.reports_peer_name; }
  const std::vector<DatedFile>& dates() const { return dates_; }
  // Whether a CRL lists the peer of `connection`, or one of its CAs. The connection has finished
  // its handshake, and may belong to an earlier context.
  bool Revokes(const SSL& connection) const;

 private:
  explicit Context(const Options& options);
  Status Make();
  StatusOr<ContextPtr> MakeSide(bool server, const Pair* self_signed);
  Status Choose(SSL_CTX& context) const;
  Status Show(SSL_CTX& context, bool server);
  Status Trust(SSL_CTX& context, bool server);
  void Keep(LoadedFile file);
  static int Check(int good, X509_STORE_CTX* store);
  bool IsRevokedAboveAnchor(X509_STORE_CTX& store) const;
  bool HasRevokedIssuer(X509_STORE_CTX& store, X509& anchor) const;
  bool IsListed(X509& certificate) const;
  int Refuse(X509& certificate, bool client) const;

  const Options options_;
  const std::string protocols_;  // as ALPN has them
  std::vector<RevokedPtr> revoked_;
  std::vector<LoadedFile> loaded_;  // during Make
  std::vector<DatedFile> dates_;
  ContextPtr server_;
  ContextPtr client_;
};

}  // namespace coppice::tls
