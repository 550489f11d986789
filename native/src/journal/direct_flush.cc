#include "journal/direct_flush.h"

#include <utility>

namespace varve {
namespace {

// A segment's fsync writes about two blocks besides the data: the last page again, and the inode. A log's share of a run
// pays for that from this size on, or from a quarter of a smaller threshold.
constexpr uint64_t kShareBytes = uint64_t{24} << 10;
// Appends of up to this part of a share do not count. A directly flushed segment costs a system call per append.
constexpr uint64_t kShortPerShare = 6;
// A backlog counts as load for this many records. A fast device catches up between backlogs even at full rate.
constexpr uint64_t kLoadedRecords = 1024;
// Write-behind leaves about this much of a segment dirty.
constexpr uint64_t kMaxDebtBytes = uint64_t{2} << 20;
// A run takes along a debt that is at most this much larger than its own share.
constexpr uint64_t kForgivenBytes = uint64_t{128} << 10;

}  // namespace

bool DirectFlush::continues_epoch(const PendingRecord& record) const {
  if (record.type != kStoredRecordType || !record.segment || record.log >= known_.size()) return false;
  const Known& known = known_[record.log];
  return known.is_known && known.epoch == record.epoch && known.generation == record.generation;
}

DirectFlush::Run DirectFlush::next_run(std::span<const PendingRecord> records, size_t from, uint64_t awaited) {
  if (from == records.size()) return {from, {}};
  // Tickets have no gaps.
  const uint64_t first = records[from].ticket;
  const bool is_awaited = first <= awaited;
  const size_t last = is_awaited ? std::min<uint64_t>(records.size(), from + (awaited - first) + 1) : records.size();
  const uint64_t min_bytes = is_awaited ? awaited_min_bytes_ : relaxed_min_bytes_;
  if (min_bytes == 0) return {last, {}};
  const uint64_t share_bytes = std::min(kShareBytes, min_bytes / 4);
  Run run{from, {}};
  for (; run.end < last && continues_epoch(records[run.end]); run.end++) {
    const PendingRecord& record = records[run.end];
    if (record.length <= share_bytes / kShortPerShare || (!is_awaited && record.mode == FlushMode::none)) continue;
    if (known_[record.log].run_bytes == 0) run.direct_logs.push_back(record.log);
    known_[record.log].run_bytes += record.length;
  }
  // The record that cannot be in any run goes by itself.
  if (run.end == from) return {from + 1, {}};
  uint64_t total_bytes = 0;
  std::erase_if(run.direct_logs, [&](uint32_t log) {
    const uint64_t bytes = std::exchange(known_[log].run_bytes, 0);
    if (bytes >= share_bytes) total_bytes += bytes;
    return bytes < share_bytes || known_[log].debt_bytes > bytes + kForgivenBytes;
  });
  if (total_bytes >= min_bytes) loaded_until_ticket_ = records[run.end - 1].ticket + kLoadedRecords;
  if (first > loaded_until_ticket_) run.direct_logs.clear();
  std::sort(run.direct_logs.begin(), run.direct_logs.end());
  return run;
}

void DirectFlush::note(const PendingRecord& record) {
  if (awaited_min_bytes_ == 0 && relaxed_min_bytes_ == 0) return;
  if (record.log >= known_.size()) known_.resize(record.log + 1);
  const bool is_stored = record.type == kStoredRecordType;
  const uint64_t bytes = is_stored ? record.length : 0;
  uint64_t debt = known_[record.log].debt_bytes;
  debt = record.ticket <= loaded_until_ticket_ ? debt - std::min(debt, bytes) : std::min(debt + bytes, kMaxDebtBytes);
  known_[record.log] = {is_stored, record.epoch, record.generation, debt};
}

// A later mark of a segment says what an earlier one of it said, and more. Those of different segments keep their order.
void DirectFlush::add_mark(const PendingRecord& record, Clock::time_point now) {
  if (!since_) since_ = now;
  if (record.log < known_.size()) known_[record.log].debt_bytes = 0;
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
