// Chooses between the journal and direct flush, from what the journal thread has measured on this device.
//
// A journalled byte is written twice. A direct flush writes it once, but costs an fsync per segment, and one more for the marks:
//
//   saving = bytes × time per byte − segments × time per segment − time of an fsync
//
// The savings of all runs add up to a bounded balance. Direct flush begins when that is a fifth full and ends when it is empty, so
// one burst or one stall changes nothing. The choice affects speed only: spec/flush.pml allows any choice in any run.
//
// Pure: times come from the caller. src/disk/flush-policy.ts is the same in TypeScript.
#pragma once

#include <cstddef>
#include <cstdint>
#include <vector>

namespace varve {

// One log's part of a run of pending records.
struct LogShare {
  uint32_t log;
  uint64_t bytes;
};

class FlushPolicy {
 public:
  // Reports that writing and fsyncing `bytes` of the journal took `ms`.
  void on_journal_sync(uint64_t bytes, double ms);
  // Reports that fsyncing `segments` together, for `bytes` in all, took `ms`.
  void on_direct_flush(uint64_t bytes, size_t segments, double ms);
  // Whether a direct flush of this size spends nearly all of its time writing data, so that a larger one would gain little.
  bool is_long(uint64_t bytes, size_t segments) const;
  // Leaves in `shares` only the logs that are to be flushed directly.
  void choose(std::vector<LogShare>& shares, bool awaits_marks, double now_ms);

 private:
  // Moving averages over recent writes.
  struct Average {
    double bytes = 0;
    double files = 0;
    double ms = 0;
    double samples = 0;
    void add(double new_bytes, double new_files, double new_ms, double weight = 1);
  };

  double byte_ms() const;
  double segment_ms() const;
  double flushes_trust() const;

  double fsync_ms_ = 0;
  Average groups_;
  Average flushes_;
  uint64_t flush_count_ = 0;
  double chosen_at_ms_ = 0;
  double flushed_at_ms_ = 0;
  double balance_ms_ = 0;
  bool is_direct_ = false;
};

}  // namespace varve
