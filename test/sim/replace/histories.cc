#include "test/sim/replace/histories.h"

#include <fmt/format.h>

namespace coppice::sim {

// No later history overwrites these keys, so a store that joins two logs never looks right again.
std::string Histories::Write::Key() const {
  return fmt::format("k/{}/{}", author, revision % 8);
}

std::string Histories::Write::Value() const {
  return fmt::format("revision {} of history {}", revision, author);
}

Histories::Id Histories::CurrentAt(Time time) const {
  Id id = newest();
  while (id > 0 && all_[id].began > time) --id;
  return id;
}

Histories::Id Histories::AuthorOf(Id history, Revision revision) const {
  while (history > 0 && revision <= all_[history].fork) --history;
  return history;
}

std::optional<Histories::Write> Histories::FindState(Revision revision, const Keys& keys) const {
  for (Id id = 0; id <= newest(); ++id) {
    Keys expected;
    Write write;
    for (Revision next = 2; next <= revision; ++next) {
      const Id author = AuthorOf(id, next);
      if (next - all_[author].bump <= all_[author].fork && author > 0) continue;
      write = {author, next};
      expected[write.Key()] = write.Value();
    }
    if (keys == expected) return write;
  }
  return std::nullopt;
}

std::optional<Histories::Write> Histories::FindEvent(Revision revision,
                                                     const std::string& value) const {
  for (Id id = 0; id <= newest(); ++id) {
    if (const Write write{id, revision}; write.Value() == value) return write;
  }
  return std::nullopt;
}

bool Histories::Survives(const Write& write, Id oldest) const {
  return write.author >= oldest || AuthorOf(oldest, write.revision) == write.author;
}

bool Histories::Permits(const Write& write, Login login) const {
  for (Id id = write.author; id <= newest() && Survives(write, id); ++id) {
    if (!all_[id].auth || login == id) return true;
  }
  return write.revision == 1;
}

}  // namespace coppice::sim
