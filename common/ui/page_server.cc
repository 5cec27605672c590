#include "common/ui/page_server.h"

#include <cstddef>
#include <cstdint>
#include <map>
#include <nlohmann/json.hpp>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "common/api/authenticator.h"
#include "common/api/errors.h"
#include "common/api/http/gateway.h"
#include "common/io/fair_queue.h"
#include "common/ui/files.h"
#include "common/ui/login.h"
#include "common/ui/page_sessions.h"

namespace coppice::ui {
namespace {

constexpr char kDataMethod[] = "/coppice.StatusPage/Data";
constexpr char kLoginMethod[] = "/coppice.StatusPage/Login";
constexpr char kLogoutMethod[] = "/coppice.StatusPage/Logout";
constexpr std::size_t kBodyBytesMax = 16U << 10;
constexpr std::size_t kDataCallsMax = 64;
// Each costs a password hash, and the client port's logins wait behind no more than these.
constexpr std::size_t kLoginCallsMax = 2;
// With the logins in progress, this leaves a quarter of the metrics port's connections to others.
constexpr std::size_t kWaitingCallsMax = 22;

using Body = std::shared_ptr<const std::string>;
using Answer = std::function<void(const Status& status, Body body)>;

// What a call brings to the node's loop.
struct Question {
  std::string token;
  StatusOr<Credentials> credentials;  // in the body of a login
  io::Origin origin;
  int listener = 0;
};

const char* ContentTypeOf(std::string_view name) {
  if (name.ends_with(".js")) return "text/javascript; charset=utf-8";
  if (name.ends_with(".css")) return "text/css; charset=utf-8";
  return name.ends_with(".svg") ? "image/svg+xml" : "text/html; charset=utf-8";
}

// The page's links are relative, so that it works behind a reverse proxy. They resolve only from
// /ui, which is why /ui/ has a file of its own.
std::optional<rpc::HttpResponse> FindPageFile(std::string_view path) {
  if (path == "/ui") {
    path = "index.html";
  } else if (path == "/ui/") {
    path = "redirect.html";
  } else if (path.starts_with("/ui/") && !path.ends_with(".html")) {
    path.remove_prefix(4);
  } else {
    return std::nullopt;
  }
  for (const PageFile& file : PageFiles()) {
    if (file.name != path) continue;
    return rpc::HttpResponse{200, ContentTypeOf(path), std::string(file.contents)};
  }
  return std::nullopt;
}

// The page's calls take and return JSON as it is. Their errors look like the gateway's.
class PageTranscoder final : public rpc::Transcoder {
 public:
  std::string MethodOf(std::string_view path) override {
    if (path == "/ui/data") return kDataMethod;
    if (path == "/ui/logout") return kLogoutMethod;
    return path == "/ui/login" ? kLoginMethod : "";
  }
  Status ReadBody(const std::string& /*method*/, std::string_view body, bool /*streams*/,
                  std::vector<std::string>& messages) override {
    messages.emplace_back(body);
    return OkStatus();
  }
  void Write(const std::string& /*method*/, std::string message, Done done) override {
    done(OkStatus(), std::move(message));
  }
  // NotFound is the server's error for a POST to any other path.
  int HttpStatusOf(StatusCode code) override {
    return code == StatusCode::kNotFound ? 405 : gateway_.HttpStatusOf(code);
  }
  std::string ErrorText(const Status& status, bool in_stream) override {
    if (status.code() != StatusCode::kNotFound) return gateway_.ErrorText(status, in_stream);
    return gateway_.ErrorText(MakeStatus(StatusCode::kUnimplemented, "only GET is answered here"),
                              in_stream);
  }

 private:
  api::Gateway gateway_{nullptr};
};

// RemoteMethod is a unary method whose work is done on another loop. A call counts against the
// limit until that work ends, even if its client has left. Further calls wait in a FairQueue.
class RemoteMethod final : public rpc::CallHandler {
 public:
  using Work = std::function<void(const Question& question, Answer answer)>;

  RemoteMethod(io::Loop& loop, io::Loop& work_loop, std::size_t calls_max, Work work)
      : loop_(loop), work_loop_(work_loop), calls_max_(calls_max), work_(std::move(work)) {}
  ~RemoteMethod() override { *alive_ = false; }

  void OnMessage(rpc::Call& call, std::string_view message) override {
    const std::uint64_t id = ++last_id_;
    Question question{std::string(call.metadata().token), ParseLogin(message), call.origin(),
                      call.listener()};
    const std::string user = question.credentials.ok() ? question.credentials->name : "";
    call.context = &calls_.emplace(id, Entry{id, &call, std::move(question)}).first->second;
    queue_.Push(id, {id, CallerFlow(call.origin(), user), 1});
    if (const auto refused = queue_.Evict(kWaitingCallsMax)) {
      Finish(*refused,
             MakeStatus(StatusCode::kResourceExhausted,
                        "too many requests for the status page; try again"),
             nullptr);
    }
    StartWork();
  }
  void OnDone(rpc::Call& call) override {
    if (call.context == nullptr) return;
    const std::uint64_t id = static_cast<Entry*>(call.context)->id;
    if (queue_.entries().contains(id)) queue_.Take(id);
    calls_.erase(id);
  }

 private:
  struct Entry {
    std::uint64_t id = 0;
    rpc::Call* call = nullptr;
    Question question;
  };

  // Calls from one address count together if they share a connection or name the same user.
  io::Flow CallerFlow(const io::Origin& origin, const std::string& user) const {
    const io::Flow client = io::FlowOf(origin);
    for (const auto& [id, queued] : queue_.entries()) {
      if (queued.flow[0] == client[0] && queued.flow[2] == client[1]) return queued.flow;
    }
    return {client[0], std::hash<std::string>()(user), client[1]};
  }

  void StartWork() {
    if (working_ == calls_max_ || queue_.empty()) return;
    const std::uint64_t next = queue_.Pop();
    ++working_;
    Answer answer = [this, &loop = loop_, alive = alive_, id = next](const Status& status,
                                                                     const Body& body) {
      loop.Post([this, alive, id, status, body] {
        if (!*alive) return;
        --working_;
        Finish(id, status, body);
        StartWork();
      });
    };
    work_loop_.Post([this, alive = alive_, question = std::move(calls_.at(next).question),
                     answer = std::move(answer)] {
      if (*alive) work_(question, answer);
    });
  }

  void Finish(std::uint64_t id, const Status& status, const Body& body) {
    const auto entry = calls_.extract(id);
    if (entry.empty()) return;  // the client has left
    rpc::Call& call = *entry.mapped().call;
    call.context = nullptr;
    if (status.ok()) {
      const std::string_view piece = *body;
      call.Write({&piece, 1});
    }
    call.Finish(status);
  }

  io::Loop& loop_;
  io::Loop& work_loop_;
  const std::size_t calls_max_;
  const Work work_;
  std::map<std::uint64_t, Entry> calls_;
  io::FairQueue<std::uint64_t> queue_;
  std::size_t working_ = 0;
  std::uint64_t last_id_ = 0;
  const std::shared_ptr<bool> alive_ = std::make_shared<bool>(true);
};

}  // namespace

class PageServer::Impl {
 public:
  Impl(io::Loop& loop, Source source)
      : source_(std::move(source)),
        data_(loop, source_.loop, kDataCallsMax,
              [this](const Question& question, Answer answer) {
                ServeData(question, std::move(answer));
              }),
        login_(loop, source_.loop, kLoginCallsMax,
               [this](const Question& question, Answer answer) {
                 ServeLogin(question, std::move(answer));
               }),
        logout_(loop, source_.loop, kDataCallsMax,
                [this](const Question& question, const Answer& answer) {
                  sessions_.Close(question.token);
                  answer(OkStatus(), std::make_shared<const std::string>("{}"));
                }) {}

  rpc::Transcoder& transcoder() { return transcoder_; }
  std::vector<rpc::MethodSpec> methods() {
    return {{kDataMethod, false, false, &data_},
            {kLoginMethod, false, false, &login_},
            {kLogoutMethod, false, false, &logout_}};
  }

 private:
  Status CheckListener(const Question& question) const {
    return source_.logins.at(static_cast<std::size_t>(question.listener));
  }

  // The token is checked here and not by the leader, so that the page works without one.
  Status Authorize(const Question& question, const api::Principal& principal) {
    if (source_.allow_anonymous) return OkStatus();
    if (source_.check_rules) COPPICE_RETURN_IF_ERROR(source_.check_rules());
    api::Authenticator& authenticator = *source_.node.authenticator();
    if (!auth::IsEnabled(authenticator.rules())) return OkStatus();
    COPPICE_RETURN_IF_ERROR(CheckListener(question));
    if (principal.token.empty()) {
      return MakeStatus(StatusCode::kUnauthenticated,
                        "authentication is enabled: log in, or start this node with "
                        "--ui-allow-anonymous");
    }
    std::optional<mvcc::Error> error =
        authenticator.CheckPageSession(sessions_.Use(principal.token));
    if (!error) error = authenticator.AccessOf(authenticator.rules(), principal).CheckUser();
    if (*error == mvcc::Error::kNone) return OkStatus();
    const Status refusal =
        authenticator.Refuse(*error, principal, {"/ui/data", 0, question.origin});
    return MakeStatus(StatusCode::kUnauthenticated, MessageOf(refusal));
  }

  void ServeData(const Question& question, Answer answer) {
    api::Authenticator& authenticator = *source_.node.authenticator();
    api::Principal principal{.token = question.token};
    if (source_.allow_anonymous || !CheckListener(question).ok() ||
        authenticator.Screen(principal)) {
      return ServeScreened(question, principal, std::move(answer));
    }
    const auto kept = std::make_shared<const Question>(question);
    authenticator.ScreenLater(
        kept->token, kept->origin, [] { return true; },
        [this, kept, answer = std::move(answer)](const StatusOr<api::Principal>& screened) {
          if (!screened.ok()) return answer(screened.status(), nullptr);
          ServeScreened(*kept, *screened, answer);
        });
  }

  void ServeScreened(const Question& question, const api::Principal& principal, Answer answer) {
    const Status status = Authorize(question, principal);
    if (!status.ok()) return answer(status, nullptr);
    source_.gatherer.Get([answer = std::move(answer),
                          hidden = WhyNamesAreHidden(principal)](const Gatherer::RoundPtr& round) {
      const nlohmann::json top =
          hidden.empty() ? TopJson(round->usage.usage) : nlohmann::json{{"hidden", hidden}};
      // All callers share the report's text, so the two objects are joined as text.
      std::string body = nlohmann::json{{"top", top}}.dump();
      body.back() = ',';
      body.append(round->Json(hidden.empty()), 1);
      answer(OkStatus(), std::make_shared<const std::string>(std::move(body)));
    });
  }

  // Returns what a caller that may see the page lacks to see keys, users and addresses; or nothing.
  std::string_view WhyNamesAreHidden(const api::Principal& principal) {
    api::Authenticator& authenticator = *source_.node.authenticator();
    if (source_.check_rules && !source_.check_rules().ok()) return "root";
    if (!auth::IsEnabled(authenticator.rules())) return source_.show_names ? "" : "flag";
    if (source_.allow_anonymous) return "root";
    std::optional<mvcc::Error> error =
        authenticator.CheckPageSession(sessions_.Use(principal.token), api::Clearance::kRoot);
    if (!error) error = authenticator.AccessOf(authenticator.rules(), principal).CheckRoot();
    return *error == mvcc::Error::kNone ? "" : "root";
  }

  void ServeLogin(const Question& question, Answer answer) {
    if (source_.allow_anonymous) {
      return answer(
          MakeStatus(StatusCode::kPermissionDenied,
                     "this page takes no logins: the node runs with --ui-allow-anonymous"),
          nullptr);
    }
    if (const Status status = CheckListener(question); !status.ok()) return answer(status, nullptr);
    if (!question.credentials.ok()) return answer(question.credentials.status(), nullptr);
    LogIn(source_.loop, source_.node, *question.credentials, question.origin,
          [this, alive = std::weak_ptr(alive_), user = question.credentials->name,
           answer = std::move(answer)](const StatusOr<std::string>& session) {
            if (alive.expired()) return;
            if (!session.ok()) return answer(session.status(), nullptr);
            const nlohmann::json body = {{"token", sessions_.Open(user, *session)}};
            answer(OkStatus(), std::make_shared<const std::string>(body.dump()));
          });
  }

  const Source source_;
  PageTranscoder transcoder_;
  RemoteMethod data_;
  RemoteMethod login_;
  RemoteMethod logout_;
  PageSessions sessions_;  // belongs to source_.loop
  const std::shared_ptr<bool> alive_ = std::make_shared<bool>();
};

PageServer::PageServer(io::Loop& loop, Source source)
    : loop_(loop), impl_(std::make_unique<Impl>(loop, std::move(source))) {}

PageServer::~PageServer() = default;

std::unique_ptr<rpc::Server> PageServer::MakeServer(rpc::ServerOptions options,
                                                    rpc::HttpHandler http) {
  options.transcoder = &impl_->transcoder();
  options.message_bytes_max = kBodyBytesMax;
  return std::make_unique<rpc::Server>(
      loop_, options, impl_->methods(),
      [http = std::move(http)](std::string_view path, std::string_view query) {
        std::optional<rpc::HttpResponse> file = FindPageFile(path);
        return file ? std::move(*file) : http(path, query);
      });
}

}  // namespace coppice::ui
