#include "common/process/upstream_check.h"

#include <fmt/format.h>

#include <functional>
#include <optional>
#include <string>
#include <thread>
#include <utility>

#include "common/base/backoff.h"
#include "common/base/log.h"
#include "common/base/thread.h"
#include "common/io/net/connector.h"
#include "common/io/transport/asio_transport.h"
#include "common/tls/credentials.h"

namespace coppice::process {
namespace {

constexpr Micros kHttpProbeTimeout = 5 * kSecond;
// "\r\n\r\n" twice. With this in a Hello, an HTTP server rejects it instead of waiting for more.
constexpr std::uint64_t kBlankLines = 0x0a0d0a0d0a0d0a0d;

// The probe sends no data and no certificate, so it need not verify the server. Null on failure.
std::unique_ptr<io::StreamFilter> HttpProbeTls(const std::string& host) {
  tls::Options options;
  options.check_servers = false;
  options.protocols = {"h2", "http/1.1"};
  const StatusOr<io::MakeStreamFilter> make = tls::MakeFilters(options);
  return make.ok() ? (*make)(host) : nullptr;
}

// HttpProbe tests with one connection whether an address speaks HTTP.
class HttpProbe : public std::enable_shared_from_this<HttpProbe> {
 public:
  enum class Result : std::uint8_t { kHttp, kTlsWithoutHttp, kUnknown };
  using Done = std::function<void(Result)>;

  HttpProbe(io::Loop& loop, io::HostPort address, Done done)
      : loop_(loop), address_(std::move(address)), done_(std::move(done)) {}

  // `done` is called once, and not from within.
  void Start(bool with_tls) {
    io::Connector::Events events;
    events.on_connected = [this, with_tls](io::Stream stream, const io::HostPort&) {
      if (!stream_) Ask(std::move(stream), with_tls);
    };
    events.on_failed = [this](const io::Connector::Failure&) { Finish(Result::kUnknown); };
    connector_.emplace(loop_, io::Resolver::System(), std::vector{address_}, kHttpProbeTimeout,
                       std::move(events));
    timer_ = loop_.RunAt(loop_.now() + kHttpProbeTimeout, [this] {
      timer_ = 0;
      Finish(Result::kUnknown);
    });
  }

 private:
  void Ask(io::Stream connected, bool with_tls) {
    io::Stream& stream = stream_.emplace(std::move(connected));
    stream.Attach(loop_.context());
    if (with_tls) {
      stream.SetFilter(HttpProbeTls(address_.ServerName()));
    } else if (!stream.Write("GET /version HTTP/1.1\r\nHost: localhost\r\n\r\n")) {
      return Finish(Result::kUnknown);
    }
    Await(stream);
  }

  void Await(io::Stream& stream) {
    stream.AwaitReadable(shared_from_this(), [&stream](HttpProbe& self) { self.Read(stream); });
  }

  void Read(io::Stream& stream) {
    if (!stream.is_open()) return;
    const io::Stream::Input input = stream.Read();
    if (const io::StreamFilter* const filter = stream.filter()) {
      // A server chooses the protocol before it asks for a certificate. A peer port chooses none.
      if (!filter->protocol().empty()) return Finish(Result::kHttp);
      if (stream.ready()) return Finish(Result::kTlsWithoutHttp);
    } else if (answer_.append(input.bytes).size() >= std::string_view("HTTP/1.1 200").size()) {
      // Every TLS port, also a peer port, answers plain text with 400.
      const bool http = answer_.starts_with("HTTP/1.") && answer_.compare(9, 3, "400") != 0;
      return Finish(http ? Result::kHttp : Result::kUnknown);
    }
    input.ended ? Finish(Result::kUnknown) : Await(stream);
  }

  void Finish(Result result) {
    if (timer_ != 0) loop_.Cancel(std::exchange(timer_, 0));
    if (stream_) stream_->Close();
    connector_.reset();
    loop_.Post([done = std::move(done_), result] { done(result); });
  }

  io::Loop& loop_;
  const io::HostPort address_;
  Done done_;
  std::optional<io::Connector> connector_;
  std::optional<io::Stream> stream_;
  std::string answer_;
  io::Loop::TimerId timer_ = 0;
};

// CheckedUpstream is the check of one URL.
class CheckedUpstream final : private io::ConnectionHandler {
 public:
  CheckedUpstream(io::AsioTransport& transport, api::Url url, std::function<void()> done)
      : transport_(transport), url_(std::move(url)), done_(std::move(done)) {}

  void Dial() {
    transport_.Dial(url_.host, url_.port, io::ConnectionClass::kRequest, *this,
                    [this](const io::DialFailure& failure) { OnDialFailure(failure); });
  }

 private:
  void OnOpen(io::Connection& connection) override {
    connection.Close(MakeStatus(StatusCode::kCancelled, "the address is a peer port"));
  }
  void OnFrame(io::Connection& /*connection*/, const io::Frame& /*frame*/) override {}
  void OnClosed(io::Connection& /*connection*/, const Status& /*reason*/) override { done_(); }

  void OnDialFailure(const io::DialFailure& failure) {
    const StatusCode code = failure.status.code();
    // These two follow a Hello, so the address is a peer port.
    if (code == StatusCode::kPermissionDenied || code == StatusCode::kFailedPrecondition) {
      return done_();
    }
    failure.refused ? DialLater() : Probe(/*with_tls=*/true);
  }

  void Probe(bool with_tls) {
    const auto done = [this, with_tls](HttpProbe::Result result) {
      if (result == HttpProbe::Result::kHttp) return Report();
      with_tls&& result == HttpProbe::Result::kUnknown ? Probe(/*with_tls=*/false) : DialLater();
    };
    probe_ = std::make_shared<HttpProbe>(transport_.loop(), url_.Address(), done);
    probe_->Start(with_tls);
  }

  void DialLater() {
    io::Loop& loop = transport_.loop();
    loop.RunAt(loop.now() + backoff_.Next(), [this] { Dial(); });
  }

  void Report() {
    COPPICE_LOG(kError,
                "--upstream {} is a client port, or another port that speaks HTTP: give a peer URL "
                "of a Coppice voter or learner (--listen-peer-urls, port 2380 by default)",
                url_.ToString());
    done_();
  }

  io::AsioTransport& transport_;
  const api::Url url_;
  const std::function<void()> done_;
  std::shared_ptr<HttpProbe> probe_;
  Backoff backoff_{500 * kMillisecond, 8 * kSecond};
};

}  // namespace

class UpstreamCheck::Impl {
 public:
  Impl(const io::TransportOptions& options, const std::vector<api::Url>& upstreams)
      : thread_(StartThreadOrExit([this, options, upstreams] { Run(options, upstreams); })) {}
  ~Impl() {
    loop_.Stop();
    thread_.join();
  }

 private:
  void Run(const io::TransportOptions& options, const std::vector<api::Url>& upstreams) {
    io::AsioTransport transport(loop_, options, nullptr);
    std::size_t unknown = upstreams.size();
    const auto done = [this, &unknown] {
      if (--unknown == 0) loop_.Stop();
    };
    std::vector<std::unique_ptr<CheckedUpstream>> checks;
    checks.reserve(upstreams.size());
    for (const api::Url& url : upstreams) {
      checks.push_back(std::make_unique<CheckedUpstream>(transport, url, done));
      checks.back()->Dial();
    }
    loop_.Run();
  }

  io::Loop loop_{"upstreams"};
  std::thread thread_;
};

UpstreamCheck::UpstreamCheck(const CommonFlags& flags, NodeRole role,
                             const std::vector<api::Url>& upstreams) {
  io::Hello hello;
  hello.role = role;
  hello.boot_nonce = kBlankLines;
  impl_ = std::make_unique<Impl>(PeerTransport(flags, hello), upstreams);
}

UpstreamCheck::~UpstreamCheck() = default;

}  // namespace coppice::process
