// crc32c, scanBatches, walkRecords and the decoders for JavaScript.
#include "node/node_call.h"
#include "record/batch_scan.h"
#include "record/crc32c.h"
#include "record/decoders.h"
#include "record/record_walk.h"

namespace varve {
namespace {

constexpr size_t kScanStride = 6;  // Must match SCAN_STRIDE in src/disk/batch-scan.ts.

// crc32c(bytes, start, end, seed)
Napi::Value crc32c_call(Call& call) {
  const auto bytes = call.bytes("bytes");
  const uint64_t start = call.natural("start");
  const uint64_t end = call.natural("end");
  const uint32_t seed = call.u32("seed");
  if (call.failed()) return {};
  if (start > end || end > bytes.size()) return call.invalid("crc32c: [start, end) is out of bounds");
  return call.result(crc32c(bytes.data() + start, end - start, seed));
}

Napi::Value make_batches(Napi::Env env, const std::vector<ScannedBatch>& batches) {
  auto array = Napi::Float64Array::New(env, batches.size() * kScanStride);
  if (array.IsEmpty()) return {};
  double* next = array.Data();
  for (const ScannedBatch& batch : batches) {
    *next++ = static_cast<double>(batch.position);
    *next++ = static_cast<double>(batch.length);
    *next++ = static_cast<double>(batch.base_offset);
    *next++ = static_cast<double>(batch.last_offset);
    *next++ = static_cast<double>(batch.epoch);
    *next++ = static_cast<double>(batch.max_timestamp);
  }
  return array;
}

// scanBatches(bytes, start, limit, expectedOffset, minEpoch, maxBatches, endsOnly) → { end: number, validEnd, batches }
Napi::Value scan_batches_call(Call& call) {
  const auto bytes = call.bytes("bytes");
  const uint64_t start = call.natural("start");
  const uint64_t limit = call.natural("limit");
  const int64_t expected_offset = call.integer("expectedOffset");
  const int64_t min_epoch = call.integer("minEpoch");
  const uint64_t max_batches = call.natural("maxBatches");
  const Listed listed = call.integer("endsOnly", 0, 1) == 1 ? Listed::first_and_last : Listed::all;
  if (call.failed()) return {};
  if (start > limit || limit > bytes.size()) return call.invalid("scanBatches: [start, limit) is out of bounds");
  const ScanResult scanned = scan_batches(bytes.data(), start, limit, expected_offset, min_epoch, max_batches, listed);
  const auto result = Napi::Object::New(call.env);
  result.Set("end", static_cast<double>(scanned.end));
  result.Set("validEnd", scanned.valid_end);
  result.Set("batches", make_batches(call.env, scanned.batches));
  return result;
}

// walkRecords(bytes, start, end, count, baseTimestamp, needsKeys) → the max timestamp, or undefined
Napi::Value walk_records_call(Call& call) {
  const auto bytes = call.bytes("bytes");
  const uint64_t start = call.natural("start");
  const uint64_t end = call.natural("end");
  const uint32_t count = call.u32("count");
  const int64_t base_timestamp = call.integer("baseTimestamp");
  const bool needs_keys = call.integer("needsKeys", 0, 1) == 1;
  if (call.failed()) return {};
  if (start > end || end > bytes.size()) return call.invalid("walkRecords: [start, end) is out of bounds");
  const auto max_timestamp = walk_records(bytes.subspan(start, end - start), count, base_timestamp, needs_keys);
  return max_timestamp ? call.result(static_cast<double>(*max_timestamp)) : call.env.Undefined();
}

// decodeGzip and decodeZstd(packed, out, maxBytes) → the bytes written, or undefined
template <auto decode>
Napi::Value decode_call(Call& call) {
  const auto packed = call.bytes("packed");
  const auto out = call.bytes("out");
  const auto max_bytes = static_cast<size_t>(call.integer("maxBytes", 0, static_cast<int64_t>(out.size())));
  if (call.failed()) return {};
  const auto bytes = decode(packed, out.first(max_bytes));
  return bytes ? call.result(static_cast<uint32_t>(*bytes)) : call.env.Undefined();
}

}  // namespace

void export_checksum(Napi::Object exports) {
  export_functions(exports, {{"crc32c", crc32c_call},
                             {"decodeGzip", decode_call<decode_gzip>},
                             {"decodeZstd", decode_call<decode_zstd>},
                             {"scanBatches", scan_batches_call},
                             {"walkRecords", walk_records_call}});
  exports.Set("crc32cImplementation", crc32c_implementation_name());
}

}  // namespace varve
