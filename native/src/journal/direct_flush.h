// Direct flush: under load, a log's batches are not copied into the journal; their range of its segment is synced instead.
// This class chooses those records and keeps their durable marks. The journal does the syncs (docs/internals/store.md has the rules
// and what each is for; spec/flush.pml models them).
//
// A run is a sequence of stored records of any logs, in the order they were submitted. Two kinds of record end a run:
//  - any record that is not a stored batch: the journal is ordered, so it must be durable before what follows it;
//  - the first batch of a leader epoch, and the first one of a log since the opening or since another kind of record of
//    that log: replay learns from the journalled copy where an epoch starts, and a mark could not say it.
//
// All records of one log in a run go the same way, so its marks and its journalled batches stay in order. Which way is decided by
// `FlushPolicy`, or by a fixed threshold. `none` records never cause an fsync, so they count only if somebody waits for them.
//
// Journal thread only.
#pragma once

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <unordered_map>
#include <vector>

#include "journal/flush_policy.h"
#include "journal/journal_group.h"

namespace varve {

class DirectFlush {
 public:
  using Clock = std::chrono::steady_clock;

  // A threshold value that lets `FlushPolicy` decide.
  static constexpr uint64_t kMeasured = UINT64_MAX;

  // Takes the minimum pending bytes for a direct flush: one for records that a caller waits for, and one for records that are written only
  // because of a time or size limit. 0 disables direct flush.
  DirectFlush(uint64_t awaited_min_bytes, uint64_t relaxed_min_bytes)
      : awaited_min_bytes_(awaited_min_bytes), relaxed_min_bytes_(relaxed_min_bytes) {}

  // A run of pending records: in records[from, end), those of `direct_logs` are flushed directly and the rest are journalled.
  struct Run {
    size_t end = 0;
    std::vector<uint32_t> direct_logs;  // log numbers in ascending order

    bool is_direct(const PendingRecord& record) const {
      return std::binary_search(direct_logs.begin(), direct_logs.end(), record.log);
    }
  };
  // Returns the next run of records, from the first unhandled one (`from`). Callers wait for the tickets up to `awaited`.
  Run next_run(std::span<const PendingRecord> records, size_t from, uint64_t awaited);

  FlushPolicy& policy() { return policy_; }

  // Remembers the epoch and generation of a journalled record's log. Call it for every journalled record, in order.
  void note(const PendingRecord& record, bool log_awaits_marks = false);
  // Adds a durable mark for a directly flushed record. Call it once the record's segment is synced.
  void add_mark(const PendingRecord& record, Clock::time_point now);

  // The durable marks not yet written to the journal, as records in replay order.
  std::vector<PendingRecord> marks() const;
  // Call once the records returned by `marks` have been written to the journal.
  void marks_written() {
    if (marks_.empty()) return;
    marks_.clear();
    last_mark_.clear();
  }
  // Call once all marks written to the journal have been synced.
  void marks_durable() {
    if (marks_.empty()) since_.reset();
  }
  // The creation time of the oldest durable mark that is not yet synced to the journal.
  std::optional<Clock::time_point> oldest_mark() const { return since_; }

 private:
  struct Mark {
    uint32_t log;
    int32_t epoch;
    uint64_t generation;
    uint64_t segment_base_offset;
    uint64_t position;  // segment position after the last durable byte
    int64_t last_offset;
    int64_t hw_floor;
  };
  // The epoch and generation of a log's last record, if that was a stored batch.
  struct Known {
    bool is_known = false;
    int32_t epoch = 0;
    uint64_t generation = 0;
    bool awaits_marks = false;
    size_t share = 0;  // the log's index in `shares_`, valid if the entry there names this log
  };

  bool continues_epoch(const PendingRecord& record) const;

  const uint64_t awaited_min_bytes_;
  const uint64_t relaxed_min_bytes_;
  std::vector<Known> known_;  // indexed by log number
  std::vector<LogShare> shares_;
  FlushPolicy policy_;
  std::vector<Mark> marks_;
  std::unordered_map<uint32_t, size_t> last_mark_;  // index in `marks_` of each log's last mark
  std::optional<Clock::time_point> since_;
};

}  // namespace varve
