#include "voter/attach/grpc_link.h"

#include <map>
#include <tuple>
#include <utility>

#include "common/api/methods.h"
#include "common/base/coding.h"
#include "common/rpc/client.h"
#include "voter/attach/download.h"
#include "voter/attach/scrape.h"

namespace coppice::attach {
namespace {

constexpr std::size_t kWriteBytes = 1U << 20;
// It covers the bandwidth-delay product of a snapshot, or of a busy watch, from another region.
constexpr std::int32_t kEtcdWindowBytes = 16 << 20;
constexpr Micros kProgressInterval = 200 * kMillisecond;
constexpr int kWritesQueuedMax = 8;
constexpr std::uint32_t kRemainingField = 2;  // of SnapshotResponse
constexpr std::uint32_t kBlobField = 3;

class GrpcLink final : public Link, private rpc::ClientConnection::Observer {
 public:
  GrpcLink(process::Host& host, io::Loop& loop, EtcdAddresses addresses, std::size_t endpoint,
           Sink sink)
      : host_(host),
        loop_(loop),
        addresses_(std::move(addresses)),
        sink_(std::move(sink)),
        connection_(loop) {
    const api::Url& url = addresses_.urls[endpoint];
    const auto note = [this](const Status& status) {
      if (!status.ok()) lost_ = status;
    };
    connection_.SetWindow(kEtcdWindowBytes);
    connection_.PreferSmallMessages();  // keep-alives, barriers and probes
    connection_.Connect(url.host, url.port, note, url.tls ? addresses_.grpc_tls : nullptr);
  }

  void Start(Call call) override {
    std::erase_if(scrapes_, [](const auto& scrape) { return scrape.second.ended; });
    if (call.kind == Call::Kind::kScrape) return StartScrape(call);
    const rpc::ClientConnection::Template headers = HeadersOf(call);
    const bool stream = call.kind == Call::Kind::kStream;
    const auto handle = stream ? connection_.Stream(headers, call.id, *this)
                               : connection_.Unary(headers, call.request, call.id, *this);
    if (handle < 0) return sink_({.id = call.id, .status = lost_, .unsent = true});
    if (stream) connection_.Send(handle, call.request);
    Open& open = open_[call.id] = {.kind = call.kind, .handle = handle};
    if (call.kind != Call::Kind::kDownload) return;
    open.file = std::make_shared<Download>(addresses_.download_directory);
    if (writer_ != nullptr) return;
    writer_ = host_.MakeWorker(loop_, "download", process::Host::Urgency::kOneWaits);
  }

  void Cancel(CallId id) override {
    scrapes_.erase(id);
    if (const auto at = open_.find(id); at != open_.end()) connection_.Cancel(at->second.handle);
  }

 private:
  struct Open {
    Call::Kind kind = Call::Kind::kUnary;
    rpc::ClientConnection::CallHandle handle = -1;
    std::string bytes{};  // the response, or what is not written to the file yet
    std::shared_ptr<Download> file{};
    std::uint64_t downloaded = 0;
    Time write_at = 0;  // a slow download must show that it is alive
    int writes = 0;     // that the worker has
  };
  struct Scraping {
    std::unique_ptr<Scrape> scrape;
    bool ended = false;
  };

  rpc::ClientConnection::Template HeadersOf(const Call& call) {
    const bool has_token = !call.token.empty();
    const auto [at, added] = headers_.try_emplace({call.method, has_token, call.needs_leader});
    if (added) {
      std::vector<rpc::Header> metadata;
      if (call.needs_leader) metadata.emplace_back("hasleader", "true");
      if (has_token) metadata.emplace_back("token", "");
      at->second = connection_.Prepare(api::FindMethod(call.method)->path, metadata);
    }
    if (has_token) connection_.Set(at->second, "token", call.token);
    return at->second;
  }

  void StartScrape(const Call& call) {
    const api::Url& url = addresses_.urls[call.endpoint];
    const auto done = [this, id = call.id](const Status& status, std::string body) {
      scrapes_[id].ended = true;
      sink_({.id = id, .status = status, .message = std::move(body)});
    };
    scrapes_[call.id].scrape =
        std::make_unique<Scrape>(loop_, url, url.tls ? addresses_.http_tls : nullptr, done);
  }

  void OnMessage(std::uint64_t id, std::string_view message) override {
    Open& open = open_.at(id);
    if (open.kind == Call::Kind::kStream) {
      sink_({.id = id, .last = false, .message = std::string(message)});
    } else if (open.kind == Call::Kind::kUnary) {
      open.bytes = message;
    } else {
      open.bytes += BytesFieldOf(message, kBlobField);
      if (open.bytes.size() < kWriteBytes && loop_.now() < open.write_at) return;
      open.write_at = loop_.now() + kProgressInterval;
      Write(id, open, VarintFieldOf(message, kRemainingField));
    }
  }

  void Write(CallId id, Open& open, std::uint64_t remaining) {
    open.downloaded += open.bytes.size();
    if (++open.writes == kWritesQueuedMax) connection_.PauseReading(open.handle, true);
    const auto failed = std::make_shared<bool>();
    auto append = [file = open.file, bytes = std::exchange(open.bytes, {}), remaining, failed] {
      file->Append(bytes, remaining);
      *failed = !file->status().ok();
    };
    writer_->Run(std::move(append), [this, id, failed] {
      const auto at = open_.find(id);
      if (at == open_.end()) return;
      Open& written = at->second;
      if (*failed) return connection_.Cancel(written.handle);
      if (--written.writes < kWritesQueuedMax) connection_.PauseReading(written.handle, false);
      sink_({.id = id, .last = false, .downloaded = written.downloaded});
    });
  }

  void OnFinish(std::uint64_t id, const Status& status) override {
    Open open = std::move(open_.extract(id).mapped());
    if (open.file == nullptr) {
      // A server has not processed a stream above the last ID of its GOAWAY (RFC 9113 section 8.7).
      const bool unsent = !status.ok() && status == rpc::ClientConnection::Refused();
      return sink_(
          {.id = id, .status = status, .message = std::move(open.bytes), .unsent = unsent});
    }
    const auto finish = [file = open.file, bytes = std::move(open.bytes)] {
      file->Append(bytes, 0);
      (void)file->Finish();
    };
    writer_->Run(finish, [this, id, status, file = open.file] {
      sink_({.id = id, .status = file->status().ok() ? status : file->status(), .file = file});
    });
  }

  process::Host& host_;
  io::Loop& loop_;
  const EtcdAddresses addresses_;
  const Sink sink_;
  Status lost_ = MakeStatus(StatusCode::kUnavailable, "etcd is closing the connection");
  std::map<std::tuple<api::Method, bool, bool>, rpc::ClientConnection::Template> headers_;
  std::map<CallId, Open> open_;
  std::map<CallId, Scraping> scrapes_;
  std::unique_ptr<process::Host::Worker> writer_;
  rpc::ClientConnection connection_;
};

}  // namespace

std::unique_ptr<Link> MakeGrpcLink(process::Host& host, io::Loop& loop,
                                   const EtcdAddresses& addresses, std::size_t endpoint,
                                   Link::Sink sink) {
  return std::make_unique<GrpcLink>(host, loop, addresses, endpoint, std::move(sink));
}

}  // namespace coppice::attach
