#pragma once

#include <termios.h>

#include <csignal>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "client/ctl/top_text.h"

namespace coppice::ctl {

// FullScreen takes over the terminal at standard output, and reads single keys from standard input
// if that is a terminal too. It restores both when it is destroyed, while Ctrl-Z suspends the
// process, and before a signal ends it. At most one exists at a time. Thread: one, except Wake.
class FullScreen {
 public:
  // False for a pipe, and for a terminal that cannot move its cursor.
  static bool Available();

  FullScreen();
  ~FullScreen();
  FullScreen(const FullScreen&) = delete;
  FullScreen& operator=(const FullScreen&) = delete;

  static ScreenSize Size();
  // Replaces the screen's contents with lines that fit it.
  static void Draw(std::string_view lines);
  // Blocks until a key, a resize, a resumption or Wake. Returns the keys, if any.
  std::string Wait();
  // Thread: any, also after the screen is destroyed.
  static void Wake();

 private:
  void Enter();
  void Leave();
  void OnSignal(int number);

  termios saved_{};
  bool reads_keys_ = false;
  std::vector<std::pair<int, struct sigaction>> earlier_;
};

}  // namespace coppice::ctl
