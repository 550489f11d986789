#include "record/record_walk.h"

#include <algorithm>

namespace varve {
namespace {

constexpr int64_t kMaxSafeInteger = (int64_t{1} << 53) - 1;

bool is_safe(int64_t value) { return value >= -kMaxSafeInteger && value <= kMaxSafeInteger; }

// Every method returns false instead of reading past `end`.
struct Reader {
  const uint8_t* at;
  const uint8_t* end;

  bool varint(int max_bits, int64_t& value) {
    uint64_t zigzag = 0;
    for (int shift = 0; shift < max_bits && at < end; shift += 7) {
      const uint64_t byte = *at++;
      if (max_bits - shift < 7 && byte >> (max_bits - shift) != 0) return false;
      zigzag |= (byte & 0x7f) << shift;
      if (byte < 0x80) {
        value = static_cast<int64_t>(zigzag >> 1) ^ -static_cast<int64_t>(zigzag & 1);
        return true;
      }
    }
    return false;
  }

  bool skip(int64_t bytes) {
    if (bytes < 0 || bytes > end - at) return false;
    at += bytes;
    return true;
  }

  // Skips a length-prefixed field; a length of −1 means null.
  bool field(bool is_nullable) {
    int64_t length = 0;
    return varint(32, length) && ((is_nullable && length == -1) || skip(length));
  }
};

bool read_record(Reader record, uint32_t index, bool needs_key, int64_t& timestamp_delta) {
  int64_t offset_delta = 0;
  int64_t headers = 0;
  if (!record.skip(1) || !record.varint(64, timestamp_delta) || !is_safe(timestamp_delta)) return false;
  if (!record.varint(32, offset_delta) || offset_delta != index) return false;
  if (!record.field(!needs_key) || !record.field(true) || !record.varint(32, headers) || headers < 0) return false;
  for (; headers > 0; headers--) {
    if (!record.field(false) || !record.field(true)) return false;
  }
  return record.at == record.end;
}

}  // namespace

std::optional<int64_t> walk_records(std::span<const uint8_t> records, uint32_t count, int64_t base_timestamp,
                                    bool needs_keys) {
  Reader reader{records.data(), records.data() + records.size()};
  int64_t max_timestamp = -1;
  for (uint32_t index = 0; index < count; index++) {
    int64_t length = 0;
    int64_t delta = 0;
    if (!reader.varint(32, length)) return std::nullopt;
    const uint8_t* const start = reader.at;
    if (!reader.skip(length) || !read_record({start, reader.at}, index, needs_keys, delta)) return std::nullopt;
    if (!is_safe(base_timestamp + delta)) return std::nullopt;
    max_timestamp = std::max(max_timestamp, base_timestamp + delta);
  }
  if (reader.at != reader.end) return std::nullopt;
  return max_timestamp;
}

}  // namespace varve
