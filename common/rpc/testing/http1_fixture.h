#pragma once

#include <gtest/gtest.h>

#include <string>
#include <string_view>

#include "common/rpc/http/http1.h"
#include "common/rpc/server_core.h"
#include "common/rpc/testing/manual_loop.h"
#include "common/rpc/testing/plain_text.h"
#include "common/rpc/testing/test_service.h"

namespace coppice::rpc {

// Http1Fixture runs an Http1Session over TestService, without a socket or a real clock.
struct Http1Fixture : ::testing::Test, Http1Host, ManualLoop {
  static constexpr std::size_t kBodyMax = 300'000;

  ServerOptions Options() {
    ServerOptions options;
    options.memory = &budget;
    options.transcoder = &text;
    options.message_bytes_max = kBodyMax / 3 * 2;
    options.http_access.emplace();
    EXPECT_TRUE(options.http_access->SetOrigins("https://ui.test").ok());
    return options;
  }

  // Runs one turn in which `bytes` arrive, and returns what the session sends.
  std::string Turn(std::string_view bytes = {}) {
    std::string out;
    loop.DriveWake();
    loop.DriveTurn([&] {
      if (!bytes.empty()) session.Receive(bytes, out);
    });
    session.Produce(out);
    return out;
  }
  bool Closed() const { return session.closing() && !session.busy(); }

  void WakeFlush() override {}
  Charge Hold(std::size_t /*bytes*/) override { return {}; }
  std::size_t unsent_bytes() const override { return socket_backlog; }
  int listener() const override { return 0; }
  io::Origin origin() const override { return {}; }
  bool encrypted() const override { return false; }

  Budget budget{64U << 20};
  std::size_t socket_backlog = 0;
  PlainText text;
  TestService service;
  ServerCore core{loop, Options(), service.Methods(), nullptr};
  Http1Session session{core, *this};
};

}  // namespace coppice::rpc
