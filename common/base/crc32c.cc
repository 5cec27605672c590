#include "common/base/crc32c.h"

#include <array>
#include <cstring>

#ifdef __SSE4_2__
#include <nmmintrin.h>
#elif defined(__aarch64__)
#include <sys/auxv.h>
#endif

namespace coppice {

#ifdef __SSE4_2__

namespace {

// The instruction has a latency of three cycles and starts once a cycle, so long inputs are summed
// in three interleaved lanes. A CRC is linear: the lanes combine by shifting and XOR.
constexpr std::size_t kLaneBytes = 1024;

// For each byte of a state, what it becomes after kLaneBytes of zeros.
constexpr auto kLaneShift = [] {
  const auto step = [](std::uint32_t c) { return (c >> 1) ^ ((c & 1) != 0 ? 0x82f63b78U : 0); };
  std::array<std::uint32_t, 32> bits{};
  bits[31] = 1U << 31;
  for (std::size_t i = 0; i < 8 * kLaneBytes; ++i) bits[31] = step(bits[31]);
  for (std::size_t bit = 31; bit > 0; --bit) bits[bit - 1] = step(bits[bit]);
  std::array<std::array<std::uint32_t, 256>, 4> table{};
  for (std::size_t bit = 0; bit < 32; ++bit) {
    const std::size_t mask = std::size_t{1} << bit % 8;
    for (std::size_t i = 0; i < mask; ++i) table[bit / 8][mask + i] = table[bit / 8][i] ^ bits[bit];
  }
  return table;
}();

std::uint64_t ShiftByLane(std::uint64_t state) {
  return kLaneShift[0][state & 0xff] ^ kLaneShift[1][state >> 8 & 0xff] ^
         kLaneShift[2][state >> 16 & 0xff] ^ kLaneShift[3][state >> 24 & 0xff];
}

std::uint64_t SumWord(std::uint64_t state, const char* p) {
  std::uint64_t word;
  std::memcpy(&word, p, 8);
  return _mm_crc32_u64(state, word);
}

}  // namespace

std::uint32_t Crc32c(std::uint32_t crc, std::string_view data) {
  std::uint64_t state = ~crc;
  const char* p = data.data();
  std::size_t n = data.size();
  for (; n >= 3 * kLaneBytes; n -= 3 * kLaneBytes, p += 3 * kLaneBytes) {
    std::uint64_t second = 0;
    std::uint64_t third = 0;
    for (std::size_t i = 0; i < kLaneBytes; i += 8) {
      state = SumWord(state, p + i);
      second = SumWord(second, p + kLaneBytes + i);
      third = SumWord(third, p + 2 * kLaneBytes + i);
    }
    state = ShiftByLane(ShiftByLane(state) ^ second) ^ third;
  }
  for (; n >= 8; n -= 8, p += 8) state = SumWord(state, p);
  auto narrow = static_cast<std::uint32_t>(state);
  for (; n > 0; --n, ++p) narrow = _mm_crc32_u8(narrow, static_cast<unsigned char>(*p));
  return ~narrow;
}

#else

namespace {

constexpr std::array<std::uint32_t, 256> MakeTable() {
  std::array<std::uint32_t, 256> table{};
  for (std::uint32_t i = 0; i < 256; ++i) {
    std::uint32_t c = i;
    for (int bit = 0; bit < 8; ++bit) c = (c >> 1) ^ ((c & 1) != 0 ? 0x82f63b78U : 0);
    table[i] = c;
  }
  return table;
}
constexpr auto kTable = MakeTable();

#ifdef __aarch64__
// The CRC instructions are optional in ARMv8.0, so only this function may use them. It is written
// in assembly because g++ and clang++ enable the intrinsics for a single function in different
// ways.
std::uint32_t Crc32cArm(std::uint32_t crc, std::string_view data) {
  std::uint32_t state = ~crc;
  const char* p = data.data();
  std::size_t n = data.size();
  for (; n >= 8; n -= 8, p += 8) {
    std::uint64_t word;
    std::memcpy(&word, p, 8);
    asm volatile(".arch_extension crc\n\tcrc32cx %w0, %w0, %x1" : "+r"(state) : "r"(word));
  }
  for (; n > 0; --n, ++p) {
    asm volatile(".arch_extension crc\n\tcrc32cb %w0, %w0, %w1" : "+r"(state) : "r"(*p));
  }
  return ~state;
}
#endif

}  // namespace

std::uint32_t Crc32c(std::uint32_t crc, std::string_view data) {
#ifdef __aarch64__
  static const bool kHasInstructions = (getauxval(AT_HWCAP) & HWCAP_CRC32) != 0;
  if (kHasInstructions) return Crc32cArm(crc, data);
#endif
  std::uint32_t state = ~crc;
  for (const char c : data) {
    state = kTable[(state ^ static_cast<unsigned char>(c)) & 0xff] ^ (state >> 8);
  }
  return ~state;
}

#endif

}  // namespace coppice
