#include "client/ctl/top_text.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <cmath>
#include <nlohmann/json.hpp>
#include <numeric>
#include <vector>

#include "absl/strings/ascii.h"
#include "absl/strings/str_split.h"
#include "client/ctl/text.h"
#include "common/base/printable.h"

namespace coppice::ctl {
namespace {

using TopEntries = std::vector<const coppice::TopEntry*>;
using TopCells = std::vector<std::string>;

// In TopSort's order, as are the first columns.
constexpr std::array<std::string_view, 5> kTopSortNames = {"requests", "bytes", "time", "events",
                                                           "any"};
constexpr std::size_t kTopMeasures = 4;
constexpr std::size_t kTopLimitedColumn = 4;
constexpr std::size_t kTopShareColumn = 5;
constexpr std::size_t kTopNameColumnsMin = 20;
constexpr std::size_t kTopRoomyLines = 20;  // a shorter screen gets no blank lines

double TopMeasure(const coppice::Load& load, std::size_t measure) {
  const double value =
      std::array{load.requests(), load.bytes(), load.seconds(), load.watch_events()}[measure];
  return value > 0 ? std::min(value, 1e18) : 0;
}

// A sampled row can exceed the exact total.
double TopShare(const coppice::Load& load, const coppice::Load& total, std::size_t measure) {
  const double whole = TopMeasure(total, measure);
  return whole > 0 ? std::min(TopMeasure(load, measure) / whole, 1.0) : 0;
}

// The sorted measure, or for kAny the one of which `load` has the largest share.
std::size_t ShownMeasure(const coppice::Load& load, const coppice::Load& total, TopSort sort) {
  if (sort != TopSort::kAny) return static_cast<std::size_t>(sort);
  std::size_t best = 0;
  for (std::size_t measure = 1; measure < kTopMeasures; ++measure) {
    if (TopShare(load, total, measure) > TopShare(load, total, best)) best = measure;
  }
  return best;
}

TopEntries RankTopEntries(const coppice::TopList& list, const coppice::Load& total,
                          const TopView& view) {
  TopEntries out;
  for (const coppice::TopEntry& entry : list.entries()) out.push_back(&entry);
  const auto weight = [&](const coppice::TopEntry* entry) {
    if (view.sort != TopSort::kAny) {
      return TopMeasure(entry->load(), static_cast<std::size_t>(view.sort));
    }
    double sum = 0;
    for (std::size_t i = 0; i < kTopMeasures; ++i) sum += TopShare(entry->load(), total, i);
    return sum;
  };
  std::sort(out.begin(), out.end(), [&](const auto* a, const auto* b) {
    return weight(a) != weight(b) ? weight(a) > weight(b) : a->name() < b->name();
  });
  if (view.sort == TopSort::kAny && !out.empty()) {
    TopEntries leaders;
    for (std::size_t i = 0; i < kTopMeasures; ++i) {
      leaders.push_back(*std::max_element(out.begin(), out.end(), [i](auto* a, auto* b) {
        return TopMeasure(a->load(), i) < TopMeasure(b->load(), i);
      }));
    }
    std::stable_partition(out.begin(), out.end(), [&](const auto* entry) {
      return std::find(leaders.begin(), leaders.end(), entry) != leaders.end();
    });
  }
  if (view.limit != 0 && out.size() > view.limit) out.resize(view.limit);
  return out;
}

std::string TopRate(double rate) {
  if (!(rate > 0)) return "0";
  if (rate < 9.95) return fmt::format("{:.1f}", std::max(rate, 0.1));
  if (rate < 99'999.5) return fmt::format("{:.0f}", rate);
  return rate < 9'999'500 ? fmt::format("{:.0f}k", rate / 1e3) : fmt::format("{:.0f}M", rate / 1e6);
}

TopCells TopRow(const coppice::Load& load, std::string share, std::string name) {
  const double seconds = TopMeasure(load, static_cast<std::size_t>(TopSort::kTime));
  const double bytes = TopMeasure(load, static_cast<std::size_t>(TopSort::kBytes));
  return {TopRate(load.requests()),
          HumanBytes(static_cast<std::uint64_t>(std::llround(bytes))),
          seconds < 0.9995 ? TopRate(seconds * 1000) + "ms" : TopRate(seconds) + "s",
          TopRate(load.watch_events()),
          TopRate(load.limited()),
          std::move(share),
          std::move(name)};
}

std::string TopShareText(const coppice::Load& load, const coppice::Load& total, TopSort sort) {
  const std::size_t measure = ShownMeasure(load, total, sort);
  std::string out = fmt::format("{:.0f}%", 100 * TopShare(load, total, measure));
  if (sort != TopSort::kAny) return out;
  // Padded, so that the names do not move from one frame to the next.
  return fmt::format("{:>4} {:<6}", out, measure == 0 ? "req" : kTopSortNames[measure]);
}

TopCells TopHeads(std::string name) {
  return {"REQ/S", "BYTES/S", "TIME/S", "EVENTS/S", "LIMITED/S", "SHARE", std::move(name)};
}

struct TopSection {
  const char* heading;
  const coppice::TopList* list;
  const char* unnamed;
  bool hex = false;
  TopEntries entries{};
};

std::vector<TopSection> TopSections(const coppice::TopResponse& reply, const TopView& view) {
  std::vector<TopSection> sections = {
      view.connections ? TopSection{"CONNECTION", &reply.connections(), "(unknown)"}
                       : TopSection{"CLIENT", &reply.clients(), "(unknown)"},
      {"USER", &reply.users(), "(anonymous)"},
      {"PREFIX", &reply.prefixes(), "(none)", view.hex}};
  for (TopSection& each : sections) each.entries = RankTopEntries(*each.list, reply.total(), view);
  return sections;
}

TopCells TopEntryRow(const TopSection& section, const coppice::TopEntry& entry,
                     const coppice::Load& total, TopSort sort) {
  const std::string& name = entry.name();
  return TopRow(entry.load(), TopShareText(entry.load(), total, sort),
                name.empty()  ? section.unnamed
                : section.hex ? HexEscape(name)
                              : Printable(name));
}

// Shortens the longest section until all entries fit in `lines`.
void FitTopSections(std::vector<TopSection>& sections, std::size_t lines) {
  const auto used = [&] {
    return std::accumulate(sections.begin(), sections.end(), std::size_t{0},
                           [](std::size_t sum, auto& each) { return sum + each.entries.size(); });
  };
  while (used() > lines) {
    std::max_element(sections.rbegin(), sections.rend(), [](auto& a, auto& b) {
      return a.entries.size() < b.entries.size();
    })->entries.pop_back();
  }
}

// Drops columns until the names have room. The sorted measure stays.
std::string FitTopTable(std::vector<TopCells> rows, const TopView& view) {
  TopCells heads = TopHeads("NAME");
  const TopCells all = heads;
  for (const std::size_t column :
       {kTopLimitedColumn, std::size_t{3}, std::size_t{2}, std::size_t{1}, kTopShareColumn}) {
    const std::size_t name_at = PlainTable(heads, rows).find("NAME");
    if (!view.screen || name_at + kTopNameColumnsMin <= view.screen->columns) break;
    if (view.sort != TopSort::kAny && column == static_cast<std::size_t>(view.sort)) continue;
    const auto at = std::find(heads.begin(), heads.end(), all[column]) - heads.begin();
    heads.erase(heads.begin() + at);
    for (TopCells& row : rows) row.erase(row.begin() + at);
  }
  return PlainTable(heads, rows);
}

std::string TopTitle(const coppice::TopResponse& reply, const TopView& view) {
  std::string out =
      fmt::format("Load on {} node{}, sorted by {}\n", reply.nodes(), reply.nodes() == 1 ? "" : "s",
                  view.sort == TopSort::kAny ? "any measure"
                                             : kTopSortNames[static_cast<std::size_t>(view.sort)]);
  if (!view.error.empty()) {
    std::string error = view.error;
    std::replace(error.begin(), error.end(), '\n', ' ');
    out = fmt::format("Not updated: {}\n", Printable(error));
  }
  for (int i = 0; i < reply.missing_nodes_size(); ++i) {
    out += (i == 0 ? "Not counted: " : ", ") + Printable(reply.missing_nodes(i));
  }
  return reply.missing_nodes().empty() ? out : out + '\n';
}

std::string TopErrorBound(const std::vector<TopSection>& sections, const coppice::Load& total,
                          TopSort sort) {
  double bound = 0;
  for (const TopSection& section : sections) {
    const coppice::Load& error = section.list->error();
    bound = std::max(bound, TopShare(error, total, ShownMeasure(error, total, sort)));
  }
  if (bound == 0) return "Rows are exact, unless sampled.\n";
  return fmt::format("Shares may be {:.1f} points too low.\n", std::ceil(bound * 1000) / 10);
}

std::string TopKeyHelp(std::size_t columns) {
  constexpr std::string_view kLong =
      "q quit  c connections  sort: a any  r requests  b bytes  t time  e events\n";
  return std::string(kLong.size() <= columns ? kLong : "q quit  c ports  sort: a r b t e\n");
}

nlohmann::ordered_json TopLoadJson(const coppice::Load& load) {
  return {{"requests", load.requests()},
          {"bytes", load.bytes()},
          {"seconds", load.seconds()},
          {"watch_events", load.watch_events()},
          {"limited", load.limited()}};
}

}  // namespace

std::optional<TopSort> ParseTopSort(std::string_view name) {
  const auto* const found = std::find(kTopSortNames.begin(), kTopSortNames.end(), name);
  if (found == kTopSortNames.end()) return std::nullopt;
  return static_cast<TopSort>(found - kTopSortNames.begin());
}

void ApplyTopKey(char key, TopView& view) {
  if (key == 'c') view.connections = !view.connections;
  for (std::size_t i = 0; i < kTopSortNames.size(); ++i) {
    if (key == kTopSortNames[i][0]) view.sort = static_cast<TopSort>(i);
  }
}

std::string CutToColumns(std::string_view text, std::size_t columns) {
  std::size_t used = 0;
  std::size_t keep = 0;  // the bytes that leave a column for the mark
  for (std::size_t at = 0; at < text.size();) {
    const auto lead = static_cast<unsigned char>(text[at]);
    if (lead == '\\') {
      const std::size_t length =
          std::min<std::size_t>(text.substr(at).starts_with("\\x") ? 4 : 2, text.size() - at);
      at += length;
      used += length;
    } else {
      at += lead < 0xc0 ? 1 : lead < 0xe0 ? 2 : lead < 0xf0 ? 3 : 4;
      // Terminals disagree on which characters are wide, but none below U+1000 is.
      used += lead > 0xe0 ? 2 : 1;
    }
    if (used < columns) keep = at;
  }
  if (used <= columns) return std::string(text);
  return columns == 0 ? "" : std::string(text.substr(0, keep)) + "…";
}

std::string TopText(const coppice::TopResponse& reply, const TopView& view) {
  const coppice::Load& total = reply.total();
  std::vector<TopSection> sections = TopSections(reply, view);
  const std::string title = TopTitle(reply, view);
  std::string footer = TopErrorBound(sections, total, view.sort);
  const bool roomy = !view.screen || view.screen->lines >= kTopRoomyLines;
  if (view.screen) {
    footer += TopKeyHelp(view.screen->columns);
    const std::string frame = title + footer;
    const std::size_t fixed =
        static_cast<std::size_t>(std::count(frame.begin(), frame.end(), '\n')) + 2 +
        sections.size() * (roomy ? 2 : 1);
    // Each list keeps a row, at the expense of the footer.
    FitTopSections(sections, std::max(view.screen->lines, fixed + sections.size()) - fixed);
  }
  std::vector<TopCells> rows = {TopRow(total, "", "(total)")};
  for (const TopSection& section : sections) {
    if (roomy) rows.emplace_back(rows[0].size());
    rows.push_back(TopHeads(section.heading));
    for (const coppice::TopEntry* entry : section.entries) {
      rows.push_back(TopEntryRow(section, *entry, total, view.sort));
    }
  }
  std::string text = title + FitTopTable(std::move(rows), view) + footer;
  if (!view.screen) return text;
  text.pop_back();
  std::string out;
  std::size_t lines = 0;
  for (const auto line : absl::StrSplit(text, '\n')) {
    if (lines++ == view.screen->lines) break;
    out += CutToColumns({line.data(), line.size()}, view.screen->columns) + '\n';
  }
  return out;
}

std::string TopTable(const coppice::TopResponse& reply, const TopView& view) {
  const auto in_list = [](std::string list, TopCells cells) {
    cells.insert(cells.end() - 1, std::move(list));
    return cells;
  };
  const coppice::Load& total = reply.total();
  const std::vector<TopSection> sections = TopSections(reply, view);
  std::vector<TopCells> rows = {in_list("", TopRow(total, "", "(total)"))};
  for (const TopSection& section : sections) {
    for (const coppice::TopEntry* entry : section.entries) {
      rows.push_back(in_list(absl::AsciiStrToLower(section.heading),
                             TopEntryRow(section, *entry, total, view.sort)));
    }
  }
  return TopTitle(reply, view) + BorderedTable(in_list("LIST", TopHeads("NAME")), rows) +
         TopErrorBound(sections, total, view.sort);
}

std::string TopJson(const coppice::TopResponse& reply, const TopView& view) {
  nlohmann::ordered_json out;
  out["total"] = TopLoadJson(reply.total());
  for (const auto& [name, list] :
       {std::pair("clients", &reply.clients()), std::pair("connections", &reply.connections()),
        std::pair("users", &reply.users()), std::pair("prefixes", &reply.prefixes())}) {
    auto entries = nlohmann::ordered_json::array();
    for (const coppice::TopEntry* entry : RankTopEntries(*list, reply.total(), view)) {
      entries.push_back({{"name", Printable(entry->name())}, {"load", TopLoadJson(entry->load())}});
    }
    out[name] = {{"error", TopLoadJson(list->error())}, {"entries", std::move(entries)}};
  }
  out["nodes"] = reply.nodes();
  out["missing_nodes"] = nlohmann::ordered_json::array();
  for (const std::string& name : reply.missing_nodes()) {
    out["missing_nodes"].push_back(Printable(name));
  }
  return out.dump() + '\n';
}

}  // namespace coppice::ctl
