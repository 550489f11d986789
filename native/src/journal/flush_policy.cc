#include "journal/flush_policy.h"

#include <algorithm>
#include <utility>

namespace varve {
namespace {

constexpr double kAveragedSamples = 16;
// The time to sync a journal group up to this size is taken as the bare fsync latency.
constexpr uint64_t kSmallGroupBytes = 32 << 10;
// A segment's fsync costs at least as much as this many bytes: it writes the last page again, and the inode.
constexpr double kSegmentMinBytes = 12 << 10;
// A segment's fsync also costs at least this many journal fsyncs, since it commits file system metadata and takes CPU time from the
// appends. That bound is capped near the CPU time, because on a slow device an fsync mostly waits, and concurrent fsyncs share the wait.
constexpr double kSegmentMinFsyncs = 3;
constexpr double kSegmentMinFsyncsCapMs = 0.3;
// Only direct flushes measure the cost of a segment's fsync. So that a bad estimate is not permanent, it decays with this half-life per
// sample.
constexpr double kHalfLifeMs = 1000;
// The per-byte cost is measured on journal writes, so one direct flush in this many leaves a quarter of its logs to the journal.
constexpr uint64_t kFlushesPerProbe = 32;
// A direct flush counts as long if writing its bytes takes this many times as long as its fsyncs.
constexpr double kLongRunFactor = 8;

// Direct flush begins only when this many bytes are pending. With fewer, slow syncs come from a busy CPU or from other programs.
constexpr uint64_t kBacklogBytes = 256 << 10;
constexpr double kBalanceMaxMs = 200;
// Direct flush begins at this balance, which takes at least two runs.
constexpr double kBalanceToBeginMs = 40;
// The time that one direct flush saves or loses is capped at this, and at the time since the previous run.
constexpr double kRunMaxMs = 25;
// Direct flush is used only if it saves at least this fraction of the elapsed time.
constexpr double kMinSavedPart = 0.01;

}  // namespace

void FlushPolicy::Average::add(double new_bytes, double new_files, double new_ms, double weight) {
  samples = std::min(samples + weight, kAveragedSamples);
  const double part = weight / samples;
  bytes += (new_bytes - bytes) * part;
  files += (new_files - files) * part;
  ms += (new_ms - ms) * part;
}

void FlushPolicy::on_journal_sync(uint64_t bytes, double ms) {
  const auto size = static_cast<double>(bytes);
  // The fsync latency estimate falls quickly and rises slowly, since waiting behind other writes belongs to the per-byte cost.
  if (fsync_ms_ == 0) {
    fsync_ms_ = ms;
  } else if (ms < fsync_ms_) {
    fsync_ms_ += (ms - fsync_ms_) / 4;
  } else if (bytes <= kSmallGroupBytes) {
    fsync_ms_ += std::min(ms - fsync_ms_, fsync_ms_) / 32;
  }
  // Small journal groups get less weight, since their time says little about the per-byte cost.
  if (bytes > kSmallGroupBytes) groups_.add(size, 1, ms, size / std::max(size, groups_.bytes));
}

void FlushPolicy::on_direct_flush(uint64_t bytes, size_t segments, double ms) {
  flushes_.samples *= flushes_trust();
  flushes_.add(static_cast<double>(bytes), static_cast<double>(segments), ms);
  flushed_at_ms_ = chosen_at_ms_;
  flush_count_++;
}

double FlushPolicy::byte_ms() const {
  const auto of = [this](const Average& writes) { return std::max(0.0, writes.ms - fsync_ms_) / std::max(1.0, writes.bytes); };
  // While direct flush is active, its measurements are the more recent, and an upper bound on the per-byte cost.
  return is_direct_ && flush_count_ > 0 ? std::min(of(groups_), of(flushes_)) : of(groups_);
}

double FlushPolicy::segment_ms() const {
  const double measured = (flushes_.ms - fsync_ms_ - flushes_.bytes * byte_ms()) / std::max(1.0, flushes_.files);
  const double fsyncs_ms = std::min(kSegmentMinFsyncs * fsync_ms_, kSegmentMinFsyncsCapMs);
  return std::max({kSegmentMinBytes * byte_ms(), fsyncs_ms, measured * flushes_trust()});
}

double FlushPolicy::flushes_trust() const {
  return 1 / (1 + (chosen_at_ms_ - flushed_at_ms_) / (kHalfLifeMs * std::max(1.0, flushes_.samples)));
}

bool FlushPolicy::is_long(uint64_t bytes, size_t segments) const {
  return is_direct_ && static_cast<double>(bytes) * byte_ms() > kLongRunFactor * (fsync_ms_ + static_cast<double>(segments) * segment_ms());
}

void FlushPolicy::choose(std::vector<LogShare>& shares, bool awaits_marks, double now_ms) {
  const double elapsed_ms = now_ms - std::exchange(chosen_at_ms_, now_ms);
  const double per_byte = byte_ms();
  const double per_segment = segment_ms();
  // Syncing one more segment costs less than the average, since the fsyncs share the file system's commit.
  std::erase_if(shares, [&](const LogShare& share) { return static_cast<double>(share.bytes) * per_byte <= per_segment / 2; });
  uint64_t bytes = 0;
  for (const LogShare& share : shares) bytes += share.bytes;

  double saving_ms = static_cast<double>(bytes) * per_byte - static_cast<double>(shares.size()) * per_segment;
  if (awaits_marks && !shares.empty()) saving_ms -= fsync_ms_;
  const double limit_ms = std::min(elapsed_ms, kRunMaxMs);
  const double change_ms = std::min(std::max(saving_ms, -limit_ms) - kMinSavedPart * elapsed_ms, limit_ms);
  balance_ms_ = std::clamp(balance_ms_ + change_ms, 0.0, kBalanceMaxMs);
  is_direct_ = is_direct_ ? balance_ms_ > 0 : balance_ms_ > kBalanceToBeginMs && bytes >= kBacklogBytes;
  if (!is_direct_) {
    flush_count_ = 0;
    shares.clear();
    return;
  }

  if (flush_count_ % kFlushesPerProbe == kFlushesPerProbe - 1) shares.resize(shares.size() - (shares.size() + 2) / 4);
}

}  // namespace varve
