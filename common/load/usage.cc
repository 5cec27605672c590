#include "common/load/usage.h"

#include <algorithm>
#include <cmath>
#include <tuple>
#include <utility>

#include "common/base/coding.h"

namespace coppice::load {
namespace {

constexpr Cost kWireScale = {1e3, 1e3, 1e6, 1e3, 1e3};
constexpr double kWireMax = 1e18;
constexpr std::uint32_t kTotalField = 1;
constexpr std::uint32_t kFirstRankingField = 2;  // one for each Dimension
constexpr std::uint32_t kErrorField = 1;         // of a ranking
constexpr std::uint32_t kRowField = 2;           // of a ranking
constexpr std::uint32_t kNameField = 15;         // of a row, beside the fields of its cost

std::string EncodeCost(const Cost& cost) {
  std::string out;
  for (std::uint32_t i = 0; i < kMeasures; ++i) {
    const double scaled = std::clamp(cost[i] * kWireScale[i], 0.0, kWireMax);
    PutIntField(out, i + 1, static_cast<std::uint64_t>(std::llround(scaled)));
  }
  return out;
}

bool DecodeCost(std::string_view bytes, Cost& out) {
  return ForEachNumber(bytes, [&out](std::uint32_t number, std::uint64_t value) {
    const std::size_t i = number - 1;
    if (i < kMeasures) out[i] = static_cast<double>(value) / kWireScale[i];
    return true;
  });
}

bool SkipNumber(std::uint32_t /*number*/, std::uint64_t /*value*/) {
  return true;
}

bool DecodeRow(std::string_view bytes, Row& out) {
  return DecodeCost(bytes, out.cost) &&
         ForEachField(bytes, SkipNumber, [&out](std::uint32_t number, std::string_view value) {
           if (number == kNameField) out.name = value.substr(0, kNameBytesMax);
           return true;
         });
}

bool DecodeRanking(std::string_view bytes, Ranking& out) {
  return ForEachField(bytes, SkipNumber, [&out](std::uint32_t number, std::string_view value) {
    if (number == kErrorField) return DecodeCost(value, out.error);
    if (number != kRowField) return true;
    return out.rows.size() < kRowsMax && DecodeRow(value, out.rows.emplace_back());
  });
}

void AddRanking(Ranking& sum, const Ranking& other, double factor) {
  AddTo(sum.error, other.error, factor);
  for (const Row& row : other.rows) {
    const auto same = std::find_if(sum.rows.begin(), sum.rows.end(),
                                   [&row](const Row& each) { return each.name == row.name; });
    Row& into = same != sum.rows.end() ? *same : sum.rows.emplace_back(Row{row.name});
    AddTo(into.cost, row.cost, factor);
  }
}

}  // namespace

double LargestShare(const Cost& cost, const Cost& total) {
  double largest = 0;
  for (std::size_t i = 0; i < kMeasures; ++i) {
    if (total[i] > 0) largest = std::max(largest, cost[i] / total[i]);
  }
  return largest;
}

void Ranking::Trim(std::size_t count, const Cost& total) {
  std::vector<std::pair<double, Row>> ranked;
  ranked.reserve(rows.size());
  for (Row& row : rows) ranked.emplace_back(LargestShare(row.cost, total), std::move(row));
  std::sort(ranked.begin(), ranked.end(), [](const auto& a, const auto& b) {
    return std::tie(b.first, a.second.name) < std::tie(a.first, b.second.name);
  });
  rows.clear();
  Cost dropped{};
  for (auto& [share, row] : ranked) {
    if (rows.size() < count) {
      rows.push_back(std::move(row));
    } else {
      RaiseTo(dropped, row.cost);
    }
  }
  AddTo(error, dropped);
}

void Usage::Add(const Usage& other, double factor) {
  AddTo(total, other.total, factor);
  for (std::size_t i = 0; i < kDimensions; ++i) {
    AddRanking(rankings[i], other.rankings[i], factor);
    rankings[i].Trim(kRowsMax, total);
  }
}

std::string EncodeUsage(const Usage& usage) {
  std::string out;
  PutBytesField(out, kTotalField, EncodeCost(usage.total));
  std::uint32_t number = kFirstRankingField;
  for (const Ranking& ranking : usage.rankings) {
    std::string encoded;
    PutBytesField(encoded, kErrorField, EncodeCost(ranking.error));
    for (const Row& row : ranking.rows) {
      std::string fields = EncodeCost(row.cost);
      PutBytesField(fields, kNameField, row.name);
      PutMessageField(encoded, kRowField, fields);
    }
    PutBytesField(out, number++, encoded);
  }
  return out;
}

bool DecodeUsage(std::string_view bytes, Usage& out) {
  out = {};
  return ForEachField(bytes, SkipNumber, [&out](std::uint32_t number, std::string_view value) {
    if (number == kTotalField) return DecodeCost(value, out.total);
    const std::size_t dimension = number - kFirstRankingField;
    return dimension >= kDimensions || DecodeRanking(value, out.rankings[dimension]);
  });
}

}  // namespace coppice::load
