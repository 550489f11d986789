#include "journal/direct_flush.h"

#include <utility>

namespace varve {
namespace {

// A log counts towards a fixed direct-flush threshold only with this many pending bytes, or a quarter of the threshold if less.
constexpr uint64_t kShareBytes = uint64_t{24} << 10;
// Appends of at most 1/6 of the per-log minimum above are not counted, since direct flush costs a system call per append.
constexpr uint64_t kShortPerShare = 6;

}  // namespace

bool DirectFlush::continues_epoch(const PendingRecord& record) const {
  if (record.type != kStoredRecordType || !record.segment || record.log >= known_.size()) return false;
  const Known& known = known_[record.log];
  return known.is_known && known.epoch == record.epoch && known.generation == record.generation;
}

DirectFlush::Run DirectFlush::next_run(std::span<const PendingRecord> records, size_t from, uint64_t awaited) {
  if (from == records.size()) return {from, {}};
  // The tickets (sequence numbers) of pending records are consecutive.
  const uint64_t first = records[from].ticket;
  const bool is_awaited = first <= awaited;
  const size_t last = is_awaited ? std::min<uint64_t>(records.size(), from + (awaited - first) + 1) : records.size();
  const uint64_t min_bytes = is_awaited ? awaited_min_bytes_ : relaxed_min_bytes_;
  if (min_bytes == 0) return {last, {}};
  const uint64_t share_bytes = std::min(kShareBytes, min_bytes / 4);
  Run run{from, {}};
  bool awaits_marks = false;
  uint64_t run_bytes = 0;
  shares_.clear();
  for (; run.end < last && continues_epoch(records[run.end]); run.end++) {
    // End a long run halfway: flushing all in-flight records at once would leave the device idle until writers send more.
    if (min_bytes == kMeasured && run.end - from >= last - run.end && policy_.is_long(run_bytes, shares_.size())) break;
    const PendingRecord& record = records[run.end];
    if (record.length <= share_bytes / kShortPerShare || (!is_awaited && record.mode == FlushMode::none)) continue;
    Known& known = known_[record.log];
    if (known.share >= shares_.size() || shares_[known.share].log != record.log) {
      known.share = shares_.size();
      shares_.push_back({record.log, 0});
    }
    shares_[known.share].bytes += record.length;
    run_bytes += record.length;
    awaits_marks |= known.awaits_marks && record.mode == FlushMode::sync;
  }
  // A record that cannot be part of a direct-flush run is journalled alone.
  if (run.end == from) return {from + 1, {}};
  if (min_bytes == kMeasured) {
    policy_.choose(shares_, awaits_marks, std::chrono::duration<double, std::milli>(Clock::now().time_since_epoch()).count());
  } else {
    std::erase_if(shares_, [&](const LogShare& share) { return share.bytes < share_bytes; });
    uint64_t total_bytes = 0;
    for (const LogShare& share : shares_) total_bytes += share.bytes;
    if (total_bytes < min_bytes) shares_.clear();
  }
  for (const LogShare& share : shares_) run.direct_logs.push_back(share.log);
  std::sort(run.direct_logs.begin(), run.direct_logs.end());
  return run;
}

void DirectFlush::note(const PendingRecord& record, bool log_awaits_marks) {
  if (awaited_min_bytes_ == 0 && relaxed_min_bytes_ == 0) return;
  if (record.log >= known_.size()) known_.resize(record.log + 1);
  known_[record.log] = {record.type == kStoredRecordType, record.epoch, record.generation, log_awaits_marks};
}

// A segment's later durable mark supersedes its earlier one. Marks of different segments keep their order.
void DirectFlush::add_mark(const PendingRecord& record, Clock::time_point now) {
  if (!since_) since_ = now;
  const uint64_t end = record.position + record.length;
  if (const auto last = last_mark_.find(record.log); last != last_mark_.end()) {
    Mark& mark = marks_[last->second];
    if (mark.segment_base_offset == record.segment_base_offset && mark.generation == record.generation &&
        mark.epoch == record.epoch) {
      mark.position = end;
      mark.last_offset = record.last_offset;
      mark.hw_floor = std::max(mark.hw_floor, record.hw_floor);
      return;
    }
  }
  last_mark_[record.log] = marks_.size();
  marks_.push_back({record.log, record.epoch, record.generation, record.segment_base_offset, end, record.last_offset,
                    record.hw_floor});
}

std::vector<PendingRecord> DirectFlush::marks() const {
  std::vector<PendingRecord> records;
  records.reserve(marks_.size());
  for (const Mark& mark : marks_) {
    PendingRecord record;
    record.log = mark.log;
    record.type = kDurableMarkRecordType;
    record.epoch = mark.epoch;
    record.generation = mark.generation;
    record.segment_base_offset = mark.segment_base_offset;
    record.position = mark.position;
    record.last_offset = mark.last_offset;
    record.hw_floor = mark.hw_floor;
    records.push_back(std::move(record));
  }
  return records;
}

}  // namespace varve
