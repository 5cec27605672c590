#include "common/replica/watch/watcher_set.h"

namespace coppice::replica {

using State = Cursor::State;

void Cursor::StartAfter(Revision at) {
  if (next != 0) return;
  next = at + 1;
  begun = true;
}

bool Cursor::Replay(const mvcc::EncodedEventsPtr& events) {
  if (!sink->writable) {
    next = events->revision;
    replaying = false;
    return false;
  }
  sink->OnEvents(*this, events);
  return true;
}

void WatcherSet::Open(Cursor& watcher, Revision at, Revision complete) {
  watcher.StartAfter(at);
  if (watcher.next > complete) {
    Leave(watcher);
    Enter(watcher, State::kLive);
  } else {
    FallBehind(watcher, watcher.next);
  }
  watcher.sink->OnOpened(watcher, at);
}

void WatcherSet::CountResumed() const {
  if (on_compacted_) on_compacted_(/*resumed=*/true);
}

void WatcherSet::Close(Cursor& watcher) {
  Leave(watcher);
  owner_.Delete(watcher);
}

void WatcherSet::Cancel(Cursor& watcher, Revision compact_revision, std::string_view reason) {
  if (compact_revision != 0 && on_compacted_) on_compacted_(/*resumed=*/false);
  watcher.sink->OnCanceled(watcher, compact_revision, reason);
  Close(watcher);
}

void WatcherSet::CancelUndeliverable(Cursor& watcher, Revision last, std::string_view reason) {
  watcher.sink->OnUndeliverable(watcher, last, reason);
  Close(watcher);
}

void WatcherSet::FallBehind(Cursor& watcher, Revision next) {
  Leave(watcher);
  watcher.next = next;
  Enter(watcher, watcher.sink->writable ? State::kBehind : State::kWaiting);
  watcher.sink->OnBehind(watcher);
}

void WatcherSet::GoLive(Cursor& watcher, Revision complete) {
  Leave(watcher);
  // A source that restarted after a gap may be far behind the watcher.
  watcher.next = std::max(watcher.next, complete + 1);
  watcher.begun = true;
  Enter(watcher, State::kLive);
}

void WatcherSet::Park(Cursor& watcher) {
  Leave(watcher);
  Enter(watcher, State::kWaiting);
}

void WatcherSet::Resume(std::size_t max) {
  for (; max > 0 && waiting_.ready(); --max) {
    auto* const watcher = static_cast<Cursor*>(waiting_.TakeReady());
    if (watcher == nullptr) return;
    owner_.Unlink(*watcher);
    watcher->state = State::kBehind;
    owner_.Link(*watcher);
  }
}

inline void WatcherSet::Enter(Cursor& watcher, State state) {
  watcher.state = state;
  if (state != State::kLive) ++watcher.sink->behind;
  if (state == State::kWaiting) waiting_.Add(watcher);
  owner_.Link(watcher);
}

inline void WatcherSet::Leave(Cursor& watcher) {
  owner_.Unlink(watcher);
  if (watcher.state == State::kPrepared || watcher.state == State::kLive) return;
  if (watcher.state == State::kWaiting) waiting_.Remove(watcher);
  --watcher.sink->behind;
  watcher.replaying = false;
}

}  // namespace coppice::replica
