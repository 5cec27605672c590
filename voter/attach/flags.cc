#include "voter/attach/flags.h"

#include <algorithm>
#include <filesystem>
#include <system_error>
#include <utility>

#include "common/io/settings_file.h"
#include "common/process/flags/config_file.h"
#include "common/tls/credentials.h"

namespace coppice::attach {
namespace {

Status BadAttachFlags(std::string_view why) {
  return MakeStatus(StatusCode::kInvalidArgument, why);
}

StatusOr<std::string> ReadAttachPassword(const std::string& path) {
  StatusOr<std::string> contents = io::ReadTextFile(path);
  if (!contents.ok()) return Annotate(contents.status(), "--attach-password-file");
  std::string password = *std::move(contents);
  while (password.ends_with('\n') || password.ends_with('\r')) password.pop_back();
  if (password.empty()) return BadAttachFlags("--attach-password-file: the file is empty");
  return password;
}

}  // namespace

void Flags::Add(process::CommandLine& line) {
  line.Urls("--attach-etcd", addresses_.urls,
            "Client URLs of the etcd members that a new cluster copies and serves");
  line.Text("--attach-cacert", ca_file_,
            "CA certificates that verify etcd (default: the system's)");
  line.Text("--attach-cert", cert_file_, "Client certificate for etcd");
  line.Text("--attach-key", key_file_, "Key of --attach-cert");
  line.Text("--attach-user", user_, "User in etcd, with the root role");
  line.Text("--attach-password-file", password_file_, "File with the password of --attach-user");
}

Status Flags::Resolve(const process::CommandLine& line) {
  const std::vector<api::Url>& urls = addresses_.urls;
  // An unset shell variable must not start a cluster with data of its own.
  const auto is_etcd = [](const process::Setting& each) { return each.flag == "--attach-etcd"; };
  if (urls.empty() && std::ranges::any_of(line.settings(), is_etcd)) {
    return BadAttachFlags("--attach-etcd is empty; give it etcd's client URLs, or remove it");
  }
  const bool has_tls_files = !(ca_file_ + cert_file_ + key_file_).empty();
  if (urls.empty() && !has_tls_files && user_.empty() && password_file_.empty()) return OkStatus();
  if (urls.empty()) return BadAttachFlags("the other --attach-* flags need URLs in --attach-etcd");
  if (std::ranges::any_of(urls, [](const api::Url& url) { return url.AnyPort(); })) {
    return BadAttachFlags("--attach-etcd: each URL needs a port other than 0");
  }
  if (user_.empty() != password_file_.empty()) {
    return BadAttachFlags("--attach-user and --attach-password-file must be given together");
  }
  if (cert_file_.empty() != key_file_.empty()) {
    return BadAttachFlags("--attach-cert and --attach-key must be given together");
  }
  if (!password_file_.empty()) {
    COPPICE_ASSIGN_OR_RETURN(password_, ReadAttachPassword(password_file_));
  }
  if (std::ranges::any_of(urls, &api::Url::tls)) return OpenTls();
  if (!has_tls_files) return OkStatus();
  return BadAttachFlags("--attach-cacert and --attach-cert need https:// URLs in --attach-etcd");
}

Status Flags::OpenTls() {
  tls::Options options;
  options.cert_file = cert_file_;
  options.key_file = key_file_;
  options.trusted_ca_file = ca_file_;
  for (const auto& [protocol, filter] :
       {std::pair("h2", &addresses_.grpc_tls), std::pair("http/1.1", &addresses_.http_tls)}) {
    options.protocols = {protocol};
    StatusOr<io::MakeStreamFilter> made = tls::MakeFilters(options);
    if (!made.ok()) return Annotate(made.status(), "--attach-etcd");
    *filter = *std::move(made);
  }
  return OkStatus();
}

Options Flags::OptionsFor(process::Host& host, const std::string& directory) const {
  Options options;
  for (const api::Url& url : addresses_.urls) options.endpoints.push_back(url.ToString());
  options.user = user_;
  options.password = password_;
  // A pipe can be read only once.
  if (std::error_code error; std::filesystem::is_regular_file(password_file_, error)) {
    options.read_password = [path = password_file_] { return ReadAttachPassword(path); };
  }
  EtcdAddresses addresses = addresses_;
  addresses.download_directory = directory;
  options.connect = [&host, addresses](io::Loop& loop, std::size_t endpoint, Link::Sink sink) {
    return MakeGrpcLink(host, loop, addresses, endpoint, std::move(sink));
  };
  return options;
}

}  // namespace coppice::attach
