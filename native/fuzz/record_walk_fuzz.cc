// libFuzzer: validates arbitrary bytes as a producer's records. Records that are accepted must also be accepted when keys are
// optional, and must be rejected with another record count or a byte cut off.
//
//   input: options u8 | a batch header, which is ignored | records
//   options: bit 0 keys are needed   bit 1 the base timestamp is 2^53 − 1   bits 2-7 the record count
#include "record/record_walk.h"

#include <cstdio>
#include <cstdlib>
#include <vector>

#include "record/batch_scan.h"

using namespace varve;

namespace {

void require(bool condition, const char* what) {
  if (condition) return;
  std::fprintf(stderr, "does not hold: %s\n", what);
  std::abort();
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  if (size <= kBatchHeaderBytes) return 0;
  const uint32_t count = data[0] >> 2;
  const int64_t base = (data[0] & 2) != 0 ? kMaxOffset : 1000;
  // An exact-size allocation, so that the sanitizer catches a one-byte overread.
  const std::vector<uint8_t> records(data + 1 + kBatchHeaderBytes, data + size);
  const auto max_timestamp = walk_records(records, count, base, (data[0] & 1) != 0);
  if (!max_timestamp) return 0;
  require(*max_timestamp >= -1 && *max_timestamp <= kMaxOffset, "the timestamp is exact in a double");
  require(walk_records(records, count, base, false) == max_timestamp, "keys change nothing else");
  require(!walk_records(records, count + 1, base, false), "no more records fit");
  if (count == 0) return 0;
  require(!walk_records(records, count - 1, base, false), "no fewer records fill the bytes");
  require(!walk_records({records.data(), records.size() - 1}, count, base, false), "every byte is needed");
  return 0;
}
