#pragma once

#include <cstddef>
#include <string>
#include <string_view>
#include <vector>

#include "common/mvcc_types/stamp_entry.h"

namespace coppice::mvcc {

// ClockDoubts remembers the periods whose stamps the voters' clock has contradicted. A stamp entry
// that was raised from the clock C to the time T shows that either C was behind, or the stamps
// after C through T are too late. The log cannot tell which, so those stamps stay in doubt. Pure.
class ClockDoubts {
 public:
  static constexpr Micros kRaiseMin = kSecond;    // a smaller raise only marks its own stamps
  static constexpr std::size_t kPeriodsMax = 32;  // beyond that, the closest two are joined

  // Returns whether anything has changed.
  bool Add(const StampTime& stamp);
  void Add(const ClockDoubts& other);
  // Returns the end of the period that has this stamp's time, or 0 if it is not in doubt.
  Micros EndOf(Micros time) const;

  std::string Encode() const;
  // Adds the periods in `bytes`. False if they are malformed.
  bool Decode(std::string_view bytes);

 private:
  struct Period {
    Micros after = 0;
    Micros through = 0;
  };
  bool Insert(Period period);

  std::vector<Period> periods_;  // ascending and disjoint
};

}  // namespace coppice::mvcc
