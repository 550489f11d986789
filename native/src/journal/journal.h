// The journal's writer: one thread that turns the stream of records of a whole data directory into groups, each one write of
// whole blocks and (when something in it asks for it) one fdatasync. journal_format.h has the byte layout.
//
// Order. Records become durable in the order they were submitted, whatever their flush mode. Each gets a sequence number, its ticket.
//
// When it syncs. A `sync` record or a flush makes it write and sync at once; what is submitted while a sync runs goes into the
// next group. `async` records wait until the oldest is `async_max_ms` old or `async_max_bytes` of them are pending, by this
// thread's clock. `none` records ask for no sync. Relaxed records are written (not synced) whenever 4 MiB are pending, which
// bounds the wait of a later sync. Repeated flush requests do not postpone a sync: it follows the group with the oldest request's
// last ticket.
//
// Direct flush. Under load, logs with many pending bytes are made durable by syncing their segments (direct_flush.h). The durable
// marks that say so are written only after that, and lead the next group. That group follows at once if a replica waits for its
// marks or other logs of the run need the journal, and otherwise within `direct_mark_max_ms`.
//
// Files. A file that is full is synced before the next one is begun, and gets an end block (JournalFileEnd) when groups of the
// next one are on disk, before those count as durable. So recovery can detect a missing file with acknowledged records. While there is
// no descriptor for the next file, the current one is lengthened instead.
//
// Failure. The first failed write or sync is final: nothing is durable afterwards, nothing is retried.
#pragma once

#include <array>
#include <atomic>
#include <chrono>
#include <cstdint>
#include <functional>
#include <memory>
#include <mutex>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "journal/direct_flush.h"
#include "journal/journal_files.h"
#include "journal/journal_group.h"
#include "system/aligned_buffer.h"
#include "system/background.h"
#include "system/event_count.h"
#include "system/failure.h"
#include "system/health.h"
#include "system/parallel.h"
#include "system/thread.h"

namespace varve {

struct JournalConfig {
  std::string directory;
  Identity directory_id{};
  uint64_t first_file_number = 0;
  uint64_t start_lsn = 0;
  uint32_t previous_checksum = 0;
  uint64_t file_bytes = 0;  // size of a journal file: a multiple of the block size, at least two blocks
  uint64_t min_file_bytes = UINT64_MAX;  // if less, files start at this size and follow `resize`
  uint64_t max_group_bytes = 0;
  uint64_t async_max_ms = 0;
  uint64_t async_max_bytes = 0;
  uint64_t direct_flush_bytes = 0;          // DirectFlush's threshold for awaited batches
  uint64_t relaxed_direct_flush_bytes = 0;  // DirectFlush's threshold for batches that no caller awaits
  uint64_t direct_mark_max_ms = 0;
  std::vector<std::string> spare_files;
};

struct JournalCounters {
  static constexpr size_t kBuckets = 16;
  uint64_t syncs = 0;         // journal and segment fsyncs
  uint64_t direct_syncs = 0;  // segment fsyncs only
  uint64_t direct_flushes = 0;
  uint64_t direct_bytes = 0;
  uint64_t records = 0;
  uint64_t payload_bytes = 0;
  uint64_t written_bytes = 0;
  uint64_t pending_bytes = 0;
  std::array<uint64_t, kBuckets> sync_latency_buckets{};
  double sync_ms_total = 0;
  double write_ms_total = 0;
  uint64_t file_rolls = 0;
  uint64_t durable_lsn = 0;
};

struct JournalProgress {
  uint64_t durable_ticket = 0;
  uint64_t direct_bytes = 0;
  std::optional<Failure> failure;
  bool stopped = false;
  bool started = false;  // the header of the first file is on disk
  JournalSpace space = JournalSpace::enough;
};

class Journal {
 public:
  static constexpr uint64_t kMaxRecordBytes = uint64_t{1} << 31;

  // `notify` is called by the journal's thread whenever `progress` has changed.
  Journal(JournalConfig config, Background& background, std::shared_ptr<Health> health, std::function<void()> notify);
  ~Journal() { stop(false); }

  std::optional<Failure> start();

  uint32_t register_log(const LogIdentity& identity);
  // Submits a record and assigns it the next ticket. The record's log must be registered.
  std::optional<Failure> submit(PendingRecord&& record, uint64_t& ticket);
  // Between `plug` and `unplug`, `sync` records do not wake a sleeping journal thread, so they share one fsync instead of the first
  // taking its own.
  void plug() { is_plugged_ = true; }
  void unplug();
  // Requests a sync of everything submitted, and returns the last ticket.
  uint64_t request_flush();
  uint64_t last_ticket() const { return last_ticket_; }
  uint64_t current_file_number() const { return current_file_.load(std::memory_order_relaxed); }
  size_t log_count() const { return log_count_; }
  void recycle(uint64_t file_number) { files_.recycle(file_number); }
  void retry() { files_.retry(); }
  void resize(uint64_t file_bytes) { files_.resize(file_bytes); }
  // Asks the journal thread to replace the current and the next file if they are oversized. That takes a few calls, since
  // the thread never waits for it. With `leaves_file`, the current file is left whatever its size.
  void request_trim(bool leaves_file);
  std::vector<std::string> take_spares(size_t kept) { return files_.take_spares(current_file_number(), kept); }
  // From now on a full disk fails the journal (disk_full) instead of stalling it. Records that fit are still written.
  void stop_waiting() { files_.stop_waiting(); }
  JournalProgress progress() const;
  JournalCounters counters() const;
  // Whether a large amount of submitted data is not durable yet. May be called from any thread.
  bool has_backlog() const { return has_backlog_.load(std::memory_order_relaxed); }

  // Asks the journal thread to write and sync pending records and then exit. `progress` reports completion.
  void request_stop();
  // Stops the journal thread after all pending records (`drain`) or after the current group. Idempotent.
  void stop(bool drain);

 private:
  using Clock = std::chrono::steady_clock;
  struct AsyncMark {
    std::optional<Clock::time_point> since;  // submission time of the oldest async record that is not durable
    uint64_t bytes = 0;
  };

  std::optional<Failure> copy_short(PendingRecord& record);

  // The methods below run on the journal thread.
  void run();
  std::optional<Failure> open_first_file();
  bool wait_for_work();
  bool linger(std::unique_lock<std::mutex>& lock);
  void collect();
  void drop_used_copies();
  const uint8_t* payload_of(const PendingRecord& record) const;
  bool work_is_due(Clock::time_point now);
  std::optional<Clock::time_point> async_deadline() const;
  std::optional<Clock::time_point> mark_deadline() const;
  std::optional<Failure> commit();
  bool next_run_is_direct();
  std::optional<Failure> flush_directly();
  std::optional<Failure> sync_segments(std::span<const PendingRecord> records, bool& done);
  std::optional<Failure> sync_segment(MappedSegment& segment, uint64_t from, uint64_t to);
  std::optional<Failure> write_group(bool marks_are_due);
  std::optional<Failure> make_room();
  std::optional<Failure> roll();
  std::optional<Failure> lengthen_durably(uint64_t bytes);
  std::optional<Failure> trim();
  std::optional<Failure> write_sealed();
  std::optional<Failure> sync();
  std::optional<Failure> end_left_file();
  void publish_durable();
  void note_backlog();
  void count_sync(Clock::time_point began);
  bool sync_is_due(bool group_asks) const;
  void finish(const std::optional<Failure>& failure);

  const JournalConfig config_;
  const std::shared_ptr<Health> health_;
  const std::function<void()> notify_;
  JournalFiles files_;
  Thread thread_;
  std::atomic<uint64_t> current_file_;  // number of the current journal file, whose header is on disk

  // Ten counters hold tickets. Each says that all records up to it have reached some stage, and none ever falls. Five follow a record
  // from `submit` to its acknowledgement:
  //
  //   durable_ticket_  <=  written_ticket_  <=  collected_ticket_  <=  submitted_ticket_  ==  last_ticket_
  //   on disk, and         in a written group   moved to `taken_`      in `queue_`            the submitting thread's
  //   reported             or a synced segment                                                copy, read without the mutex
  //
  // Four say when to sync. They may be above or below `durable_ticket_`, and a sync is owed while `sync_ticket_` is above it:
  //
  //   awaited_ticket_  <=  requested_ticket_  <=  sync_ticket_  <=  submitted_ticket_,   and   due_ticket_  <=  sync_ticket_
  //
  // The tenth, journal_ticket_ <= collected_ticket_, ends the last run for which a direct flush was tried. `collect` asserts this order.
  friend struct TicketBreaker;  // native/test/assertion_test.cc uses it to test those assertions

  // The fields below are used only by the submitting thread.
  uint64_t last_ticket_ = 0;
  size_t log_count_ = 0;
  bool is_plugged_ = false;

  mutable std::mutex mutex_;
  bool waiting_ = false;
  bool draining_ = false;
  bool abandoned_ = false;
  bool trim_requested_ = false;
  bool leave_requested_ = false;
  bool started_ = false;
  bool stopped_ = false;
  std::optional<Failure> failure_;
  std::vector<LogIdentity> logs_;
  std::vector<PendingRecord> queue_;
  std::vector<uint8_t> queue_copies_;
  uint64_t queue_bytes_ = 0;
  AsyncMark queue_async_;
  AsyncMark taken_async_;  // async records collected but not yet durable
  uint64_t submitted_ticket_ = 0;
  EventCount arrivals_;  // counts records, flushes and stops; polled and waited for without the mutex
  std::atomic<bool> has_backlog_{false};
  uint64_t sync_ticket_ = 0;      // records up to here are to be synced: for a caller, an `async` limit or a stop
  uint64_t requested_ticket_ = 0;  // a caller waits for the records up to here: a `sync` record or a flush
  uint64_t durable_ticket_ = 0;
  uint64_t durable_payload_bytes_ = 0;
  JournalCounters counters_;

  // The fields below are used only by the journal thread.
  std::vector<PendingRecord> taken_;
  std::vector<uint8_t> taken_copies_;
  size_t taken_next_ = 0;
  uint64_t collected_ticket_ = 0;
  uint64_t awaited_ticket_ = 0;  // the value of requested_ticket_ at the last `collect`
  uint64_t due_ticket_ = 0;     // the oldest awaited ticket not yet durable; later requests do not postpone its sync
  DirectFlush direct_;
  Parallel syncers_{"varve-flush"};
  DirectFlush::Run run_;        // the run that `taken_next_` is in; past when run_.end ≤ taken_next_
  uint64_t journal_ticket_ = 0; // records up to this ticket are journalled, never flushed directly
  std::vector<LogIdentity> known_logs_;
  JournalGroup group_;
  AlignedBuffer block_;
  JournalFile file_;
  uint64_t file_position_ = 0;
  bool trim_is_due_ = false;
  bool leave_is_due_ = false;
  bool may_linger_ = false;
  int linger_credit_ = 0;
  Clock::time_point synced_at_{};
  bool file_is_fresh_ = false;  // the current file's header is written with the next group
  // The previous journal file, kept open until its end block is written.
  struct LeftFile {
    JournalFile file;
    uint64_t position;
    JournalFileEnd end;
  };
  std::optional<LeftFile> left_;
  uint64_t lsn_;
  uint64_t durable_lsn_;
  double unsynced_write_ms_ = 0;  // time spent writing the groups from `durable_lsn_` on
  uint32_t checksum_;
  uint64_t written_ticket_ = 0;
  uint64_t written_payload_bytes_ = 0;
};

}  // namespace varve
