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

std::uint32_t Crc32c(std::uint32_t crc, std::string_view data) {
  std::uint64_t state = ~crc;
  const char* p = data.data();
  std::size_t n = data.size();
  for (; n >= 8; n -= 8, p += 8) {
    std::uint64_t word;
    std::memcpy(&word, p, 8);
    state = _mm_crc32_u64(state, word);
  }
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
