#include "common/api/urls.h"

#include <algorithm>
#include <cctype>

#include "common/api/metadata.h"
#include "common/base/coding.h"
#include "common/base/printable.h"

namespace coppice::api {
namespace {

std::string_view TrimUrl(std::string_view text) {
  constexpr std::string_view kSpaces = " \t\r\n";
  text.remove_prefix(std::min(text.size(), text.find_first_not_of(kSpaces)));
  return text.substr(0, text.find_last_not_of(kSpaces) + 1);
}

// Each URL with port 0 is a socket of its own, and so not a repetition.
template <typename Element>
void AddUnlessRepeated(std::vector<Element>& list, const Element& element, const Url& url) {
  const bool repeated = std::find(list.begin(), list.end(), element) != list.end();
  if (!repeated || url.AnyPort()) list.push_back(element);
}

// One line, whatever the text, which the problem may quote too.
Status Invalid(std::string_view flag, std::string_view text, std::string_view problem) {
  std::string message = std::string(flag) + ": \"" + WithoutPassword(text) + "\": ";
  message.append(problem);
  for (char& c : message) {
    if (static_cast<unsigned char>(c) < ' ') c = '?';
  }
  return MakeStatus(StatusCode::kInvalidArgument, message);
}

constexpr std::string_view kNoUserInUrl = "a URL takes no user name or password; remove them";

// Names, IPv4 and IPv6 addresses, zones included.
bool IsHost(std::string_view host) {
  constexpr std::string_view kMarks = "-._:%";
  for (char c : host) {
    const bool letter = (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z');
    if (!letter && !(c >= '0' && c <= '9') && kMarks.find(c) == std::string_view::npos)
      return false;
  }
  return !host.empty() && !host.starts_with(io::kUnixHostPrefix);
}

// host:port or [host]:port.
Status ParseAuthority(std::string_view flag, std::string_view text, std::string_view authority,
                      Url& out) {
  constexpr std::string_view kForm = "expected http://host:port";
  if (authority.find('@') != std::string_view::npos) return Invalid(flag, text, kNoUserInUrl);
  std::string_view host;
  std::string_view rest;
  if (authority.starts_with('[')) {
    const std::size_t close = authority.find(']');
    if (close == std::string_view::npos) return Invalid(flag, text, "']' is missing");
    host = authority.substr(1, close - 1);
    rest = authority.substr(close + 1);
  } else {
    const std::size_t colon = authority.find(':');
    host = authority.substr(0, colon);
    rest = colon == std::string_view::npos ? std::string_view() : authority.substr(colon);
    if (rest.find(':', 1) != std::string_view::npos) {
      return Invalid(flag, text, "an IPv6 address goes in brackets: http://[::1]:2379");
    }
  }
  if (!IsHost(host)) return Invalid(flag, text, kForm);
  if (rest.empty()) return Invalid(flag, text, "the port is missing; expected http://host:port");
  if (!rest.starts_with(':')) return Invalid(flag, text, kForm);
  rest.remove_prefix(1);
  if (!ParseWhole(rest, 10, out.port)) {
    return Invalid(flag, text, "the port is not a number from 0 to 65535");
  }
  out.host = host;
  return OkStatus();
}

Status ParseSocketPath(std::string_view flag, std::string_view text, std::string_view path,
                       Url& out) {
  const auto is_control = [](unsigned char c) { return c < ' '; };
  if (path.empty() || path.ends_with(' ') || std::any_of(path.begin(), path.end(), is_control)) {
    return Invalid(flag, text, "expected unix:///absolute/path or unix://relative/path");
  }
  if (path.size() > io::kSocketPathBytesMax) {
    return Invalid(flag, text, "a socket path has at most 107 bytes; choose a shorter one");
  }
  out.host = std::string(io::kUnixHostPrefix).append(path);
  return OkStatus();
}

// Splits off the query and parses the rest.
Status ParseWithQuery(std::string_view flag, std::string_view text, Url& out,
                      std::string_view& query) {
  std::string scheme(text.substr(0, text.find(':')));
  for (char& c : scheme) c = static_cast<char>(std::tolower(static_cast<unsigned char>(c)));
  const bool is_unix = scheme == "unix" || scheme == "unixs";
  std::string_view rest = text.substr(scheme.size());
  if ((!is_unix && scheme != "http" && scheme != "https") ||
      !rest.starts_with(is_unix ? ":/" : "://")) {
    return Invalid(flag, text, "expected http://host:port, https://host:port or unix://path");
  }
  out.tls = scheme.ends_with('s');
  rest.remove_prefix(rest.starts_with("://") ? 3 : 1);
  const std::size_t mark = rest.find('?');
  query = mark == std::string_view::npos ? std::string_view() : rest.substr(mark + 1);
  rest = rest.substr(0, mark);
  if (is_unix) return ParseSocketPath(flag, text, rest, out);
  if (rest.ends_with('/')) rest.remove_suffix(1);
  if (rest.find('/') != std::string_view::npos) {
    return Invalid(flag, text, "an address has no path");
  }
  return ParseAuthority(flag, text, rest, out);
}

// Calls `each` with the elements of a list that are not empty. There must be one.
template <typename Each>
Status Split(std::string_view flag, std::string_view text, Each each) {
  bool any = false;
  for (std::size_t begin = 0; begin < text.size();) {
    const std::size_t end = std::min(text.find(',', begin), text.size());
    const std::string_view element = TrimUrl(text.substr(begin, end - begin));
    begin = end + 1;
    if (element.empty()) continue;
    any = true;
    Status status = each(element);
    if (status.ok()) continue;
    if (WithoutPassword(text) == text) return status;
    // A comma in a password ends the element early, so the error may quote a part of it.
    std::string problem(kNoUserInUrl);
    if (text.find('?') < text.rfind('@')) problem += ", and write an option's @ as %40";
    return Invalid(flag, text, problem);
  }
  return any ? OkStatus() : Invalid(flag, text, "the list of addresses is empty");
}

}  // namespace

std::string Url::Authority() const {
  return Address().ToString();
}
std::string Url::ToString() const {
  const std::string path(io::SocketPathOf(host));
  if (!path.empty()) return (tls ? "unixs://" : "unix://") + path;
  return (tls ? "https://" : "http://") + Authority();
}
bool Url::Wildcard() const {
  return host == "0.0.0.0" || host == "::";
}

StatusOr<Url> ParseUrl(std::string_view flag, std::string_view text) {
  Url url;
  std::string_view query;
  COPPICE_RETURN_IF_ERROR(ParseWithQuery(flag, text, url, query));
  if (!query.empty()) return Invalid(flag, text, "this address takes no options after '?'");
  return url;
}

StatusOr<std::vector<Url>> ParseUrls(std::string_view flag, std::string_view text) {
  std::vector<Url> urls;
  COPPICE_RETURN_IF_ERROR(Split(flag, text, [&](std::string_view element) -> Status {
    COPPICE_ASSIGN_OR_RETURN(Url url, ParseUrl(flag, element));
    AddUnlessRepeated(urls, url, url);
    return OkStatus();
  }));
  return urls;
}

StatusOr<std::vector<ListenUrl>> ParseListenUrls(std::string_view flag, std::string_view text,
                                                 std::vector<std::string>* warnings) {
  std::vector<ListenUrl> urls;
  COPPICE_RETURN_IF_ERROR(Split(flag, text, [&](std::string_view element) -> Status {
    ListenUrl listen;
    std::string_view query;
    if (!urls.empty() && element.find(":/") == std::string_view::npos) {
      const ListenerDefault& last = urls.back().default_consistency;
      if (!last.prefixes.empty()) {
        return Invalid(flag, element,
                       "a comma begins the next URL; write prefix=A&prefix=B for two prefixes, or "
                       "%2C for a comma");
      }
      if (last.has_namespace()) {
        return Invalid(flag, element,
                       "a comma begins the next URL; give each namespace a URL of its own, or "
                       "write %2C for a comma");
      }
    }
    COPPICE_RETURN_IF_ERROR(ParseWithQuery(flag, element, listen.url, query));
    const Status parsed = ParseListenerDefault(query, listen.default_consistency, warnings);
    if (!parsed.ok()) return Invalid(flag, element, MessageOf(parsed));
    AddUnlessRepeated(urls, listen, listen.url);
    return OkStatus();
  }));
  return urls;
}

StatusOr<std::vector<std::pair<std::string, Url>>> ParseNamedUrls(std::string_view flag,
                                                                  std::string_view text) {
  std::vector<std::pair<std::string, Url>> urls;
  COPPICE_RETURN_IF_ERROR(Split(flag, text, [&](std::string_view element) -> Status {
    const std::size_t equals = element.find('=');
    if (equals == std::string_view::npos || equals == 0) {
      return Invalid(flag, element, "expected name=http://host:port");
    }
    COPPICE_ASSIGN_OR_RETURN(Url url, ParseUrl(flag, TrimUrl(element.substr(equals + 1))));
    AddUnlessRepeated(urls, {std::string(TrimUrl(element.substr(0, equals))), url}, url);
    return OkStatus();
  }));
  return urls;
}

std::vector<io::HostPort> PeerAddresses(const std::vector<std::string>& urls) {
  std::vector<io::HostPort> addresses;
  for (const std::string& text : urls) {
    if (const auto url = ParseUrl("peer", text); url.ok()) addresses.push_back(url->Address());
  }
  return addresses;
}

std::vector<io::HostPort> AlternatesTo(const Url& first, const std::vector<std::string>& urls) {
  std::vector<io::HostPort> addresses = PeerAddresses(urls);
  std::erase(addresses, first.Address());
  return addresses;
}

}  // namespace coppice::api
