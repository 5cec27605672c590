#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>

#include "common/io/loop.h"
#include "common/io/stream.h"
#include "common/io/transport/frame_writer.h"
#include "common/io/transport/liveness.h"
#include "common/io/transport/transport.h"

namespace coppice::io {

// A connection over a stream that speaks packets of frames. First the two Hellos, then whatever
// `Events` hears. An open connection whose peer says nothing for 5 s is closed (Liveness). Owned by
// shared_ptr: pending socket operations hold it. Thread: its loop's.
class AsioConnection final : public Connection,
                             private TurnTask,
                             public std::enable_shared_from_this<AsioConnection> {
 public:
  struct Events {
    // Both Hellos are exchanged and verified. Not called for adopted connections.
    std::function<void(AsioConnection&)> on_ready;
    // It is over; `was_open`: after Start(handler). Called once, never from within another method.
    std::function<void(AsioConnection&, const Status&, bool was_open)> on_end;
  };

  AsioConnection(Loop& loop, Stream stream, const TransportOptions& options, Events events);
  ~AsioConnection() override;

  void BeginAsDialer(ConnectionClass connection_class);
  void BeginAsAcceptor();
  // For a stream whose Hellos another loop exchanged.
  void BeginAdopted(const Hello& peer);
  // Called by on_ready, or behind BeginAdopted: from now on frames go to `handler`. OnOpen is
  // called at once. An `aligned` connection checks its peer at whole seconds.
  void Start(ConnectionHandler& handler, bool aligned = false);
  // Gives the stream away after on_ready, with what was read beyond the Hellos; a closed one if the
  // connection has ended since.
  Stream Release();
  // Whether the peer has sent bytes that this loop has had no time for. It is not silent then.
  bool HasUnreadInput() const { return stream_.HasUnreadInput(); }

  const Hello& peer() const override { return peer_; }
  std::string& BeginFrame(const Frame& frame, std::size_t payload_size) override;
  void SendEncoded(const Frame& frame, std::size_t payload_size, Encode&& encode) override;
  std::size_t unsent_bytes() const override { return writer_.unsent_bytes(); }
  std::size_t undelivered_bytes() const override {
    return unsent_bytes() + (writer_.lent() ? 0 : stream_.unacknowledged_bytes());
  }
  void Close(const Status& reason) override;
  std::uint64_t id() const override { return id_; }
  std::string local_host() const override;
  Micros round_trip() override;

 private:
  enum class State { kAwaitHello, kAwaitProof, kReady, kOpen, kClosed };

  void OnTurn(Time now) override;
  void SendHello(ConnectionClass connection_class, std::string proof);
  void SendHello(const Hello& hello);
  void AwaitRead();
  void AwaitFirstByte();
  void ReadSome();
  std::span<char> RestOfPacket();
  void Take(std::string_view bytes);
  void Keep(std::string_view bytes);
  void ParsePackets();
  void RefuseOtherProtocol();
  bool HandleFrames(std::string_view frames);
  void HandleHello(const Frame& frame);
  void RefuseOldRelease(const Hello& peer);
  void AcceptorGotHello(const Hello& hello);
  void DialerGotHello(const Hello& hello);
  bool RefuseDialer(bool proves_secret);
  bool EndIfRefused();
  void BecomeReady();
  void AwaitTick();
  void Tick();
  void NoteSent();
  void Flush(bool may_lend = false);
  void AfterWrite();
  void AfterLentWrite();
  void TellWritable();
  void End(const Status& reason);
  void FailWith(StatusCode code, const std::string& why);
  std::string PeerName() const;

  Loop& loop_;
  Stream stream_;
  const TransportOptions& options_;
  Events events_;
  ConnectionHandler* handler_ = nullptr;
  const std::uint64_t id_;
  State state_ = State::kAwaitHello;
  bool acceptor_ = false;
  bool was_full_ = false;
  std::uint64_t nonce_ = 0;
  Hello peer_;
  std::string dialed_;         // the address, during an outgoing handshake
  std::string remote_host_;    // of an accepted connection
  std::string in_;             // starts with the part of a packet that has come...
  std::size_t in_size_ = 0;    // ...which is so long
  bool in_used_ = false;       // since the last tick
  std::string_view unparsed_;  // during Take
  FrameWriter writer_{[this](std::string_view bytes) { return stream_.Write(bytes); },
                      options_.send_stage};
  bool read_waits_ = false;    // for the end of a lent write
  Time writable_at_ = kNever;  // wake time of the turn in which the handler last heard OnWritable
  std::optional<Liveness> liveness_;  // while open
  Loop::TimerId tick_timer_ = 0;
};

}  // namespace coppice::io
