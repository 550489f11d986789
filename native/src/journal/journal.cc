#include "journal/journal.h"

#include <fcntl.h>
#include <pthread.h>
#include <sched.h>

#include <algorithm>
#include <iterator>
#include <unordered_map>
#include <utility>

#include "system/assertion.h"

namespace varve {
namespace {

// Records that need no immediate fsync are written to the journal when this many bytes are pending.
constexpr uint64_t kWriteBytes = uint64_t{4} << 20;

// Stored records up to this length are copied at submission, while they are in the CPU cache; by the time the group is built,
// each would be a cache miss. Beyond kCopiesMaxBytes in all, records stay in their segments.
constexpr uint64_t kCopiedBytes = uint64_t{4} << 10;
constexpr uint64_t kCopiesMaxBytes = uint64_t{1} << 20;

// More pending bytes than this mean that the disk is behind, or that no caller waits for an fsync.
constexpr uint64_t kBacklogBytes = uint64_t{512} << 10;

// Bytes of a journal file that hold no groups: the header and the end block.
constexpr uint64_t kBesideGroups = 2 * kJournalBlockBytes;

// How long the thread polls for the next record before sleeping, and how many polls in a row may fail. A caller takes 100 to 150
// µs from an acknowledgement to its next 100 KiB append.
constexpr auto kLinger = std::chrono::microseconds(200);
constexpr int kLingerCredit = 4;
constexpr int kLooksPerYield = 32;
// A yield that takes this long means that another thread wants the core, so polling stops.
constexpr auto kShared = std::chrono::microseconds(30);

void pause_cpu() {
#if defined(__x86_64__)
  __builtin_ia32_pause();
#elif defined(__aarch64__)
  asm volatile("yield");
#endif
}

double ms_since(std::chrono::steady_clock::time_point began) {
  return std::chrono::duration<double, std::milli>(std::chrono::steady_clock::now() - began).count();
}

size_t latency_bucket(double microseconds) {
  size_t bucket = 0;
  for (double bound = 16; bucket + 1 < JournalCounters::kBuckets && microseconds >= bound; bound *= 2) bucket++;
  return bucket;
}

}  // namespace

Journal::Journal(JournalConfig config, Background& background, std::shared_ptr<Health> health,
                 std::function<void()> notify)
    : config_(std::move(config)),
      health_(std::move(health)),
      notify_(std::move(notify)),
      files_(config_.directory, config_.file_bytes, config_.spare_files, background, health_, notify_,
             config_.min_file_bytes),
      current_file_(config_.first_file_number),
      direct_(config_.direct_flush_bytes, config_.relaxed_direct_flush_bytes),
      group_(config_.directory_id, std::min(config_.max_group_bytes, config_.file_bytes - kBesideGroups)),
      lsn_(config_.start_lsn),
      durable_lsn_(config_.start_lsn),
      checksum_(config_.previous_checksum) {
  counters_.durable_lsn = durable_lsn_;
}

std::optional<Failure> Journal::start() {
  if (auto failure = files_.open()) return failure;
  if (const int error = thread_.start([this] { run(); }); error != 0) {
    return system_failure("pthread_create", "the journal thread", error);
  }
  return std::nullopt;
}

// ---- submitting thread ----

uint32_t Journal::register_log(const LogIdentity& identity) {
  const std::lock_guard lock(mutex_);
  logs_.push_back(identity);
  log_count_ = logs_.size();
  return static_cast<uint32_t>(log_count_ - 1);
}

std::optional<Failure> Journal::submit(PendingRecord&& record, uint64_t& ticket) {
  if (health_->failed()) return health_->failure();
  const FlushMode mode = record.mode;
  const uint64_t length = record.length;
  bool wake = false;
  {
    const std::lock_guard lock(mutex_);
    if (draining_ || abandoned_) return Failure{FailureCode::closed, "the journal is closed"};
    if (auto failure = copy_short(record)) return failure;
    ticket = record.ticket = last_ticket_ = ++submitted_ticket_;
    arrivals_.add();
    queue_.push_back(std::move(record));
    queue_bytes_ += length;
    counters_.records++;
    counters_.payload_bytes += length;
    note_backlog();
    if (mode == FlushMode::sync) {
      sync_ticket_ = requested_ticket_ = ticket;
    } else if (mode == FlushMode::async) {
      if (!queue_async_.since) queue_async_.since = Clock::now();
      queue_async_.bytes += length;
    }
    // Wake the journal thread only once: the first wakeup clears `waiting_`.
    if (waiting_) {
      const bool starts_timer = mode == FlushMode::async && queue_async_.bytes == length;
      const bool fills_bound = mode == FlushMode::async && taken_async_.bytes + queue_async_.bytes >= config_.async_max_bytes;
      wake = (mode == FlushMode::sync && !is_plugged_) || starts_timer || fills_bound || queue_bytes_ >= kWriteBytes;
      if (wake) waiting_ = false;
    }
  }
  if (wake) arrivals_.wake();
  return std::nullopt;
}

void Journal::unplug() {
  is_plugged_ = false;
  {
    const std::lock_guard lock(mutex_);
    if (sync_ticket_ <= durable_ticket_ || !std::exchange(waiting_, false)) return;
  }
  arrivals_.wake();
}

// Copies a short record's bytes into the queue. The record keeps its segment, which a direct flush may sync instead.
std::optional<Failure> Journal::copy_short(PendingRecord& record) {
  const bool is_short = record.segment && record.length <= kCopiedBytes;
  if (!is_short || queue_copies_.size() + record.length > kCopiesMaxBytes) return std::nullopt;
  const uint8_t* const bytes = record.segment->base() + record.position;
  record.copy_at = queue_copies_.size();
  queue_copies_.insert(queue_copies_.end(), bytes, bytes + record.length);
  if (record.segment->poisoned()) return unreadable_page(*record.segment.get());
  return std::nullopt;
}

uint64_t Journal::request_flush() {
  {
    const std::lock_guard lock(mutex_);
    sync_ticket_ = requested_ticket_ = submitted_ticket_;
    arrivals_.add();
  }
  arrivals_.wake();
  return last_ticket_;
}

void Journal::request_trim(bool leaves_file) {
  {
    const std::lock_guard lock(mutex_);
    trim_requested_ = true;
    leave_requested_ = leave_requested_ || leaves_file;
    arrivals_.add();
  }
  arrivals_.wake();
}

JournalProgress Journal::progress() const {
  const JournalSpace space = files_.space();
  const std::lock_guard lock(mutex_);
  return {durable_ticket_, counters_.direct_bytes, failure_, stopped_, started_, space};
}

JournalCounters Journal::counters() const {
  const std::lock_guard lock(mutex_);
  JournalCounters counters = counters_;
  counters.pending_bytes = counters.payload_bytes - durable_payload_bytes_;
  return counters;
}

void Journal::request_stop() {
  {
    const std::lock_guard lock(mutex_);
    draining_ = true;
    arrivals_.add();
  }
  arrivals_.wake();
  files_.stop_waiting();
}

void Journal::stop(bool drain) {
  if (!drain) {
    const std::lock_guard lock(mutex_);
    abandoned_ = true;
  }
  request_stop();
  if (thread_.joinable()) thread_.join();
}

// ---- journal thread ----

void Journal::run() {
  pthread_setname_np(pthread_self(), "varve-journal");
  std::optional<Failure> failure = open_first_file();
  while (!failure && wait_for_work()) failure = commit();
  finish(failure);
}

// Syncs the first file's header on its own. Older files may be recycled, so the journal's end must be on disk even if no
// group is ever written.
std::optional<Failure> Journal::open_first_file() {
  if (auto failure = files_.take(config_.first_file_number, file_)) return failure;
  JournalFileHeader header;
  header.file_number = file_.number;
  header.start_lsn = lsn_;
  header.directory_id = config_.directory_id;
  header.previous_checksum = checksum_;
  uint8_t* const block = block_.reserve(kJournalBlockBytes);
  encode_file_header(header, block);
  if (!health_->may_sync()) return health_->failure();
  const auto began = Clock::now();
  if (const int error = write_blocks(file_.file, block, kJournalBlockBytes, 0); error != 0) {
    return final_failure("write", file_.path, error);
  }
  if (const int error = sync_data(file_.file); error != 0) return final_failure("fdatasync", file_.path, error);
  direct_.policy().on_journal_sync(kJournalBlockBytes, ms_since(began));
  file_position_ = kJournalBlockBytes;
  {
    const std::lock_guard lock(mutex_);
    counters_.written_bytes += kJournalBlockBytes;
    started_ = true;
  }
  notify_();
  return std::nullopt;
}

std::optional<Journal::Clock::time_point> Journal::async_deadline() const {
  const auto since = taken_async_.since ? taken_async_.since : queue_async_.since;
  if (!since) return std::nullopt;
  return *since + std::chrono::milliseconds(config_.async_max_ms);
}

std::optional<Journal::Clock::time_point> Journal::mark_deadline() const {
  const auto oldest = direct_.oldest_mark();
  if (!oldest) return std::nullopt;
  return *oldest + std::chrono::milliseconds(config_.direct_mark_max_ms);
}

// Whether the journal thread has something to write or sync now. The caller holds the mutex.
bool Journal::work_is_due(Clock::time_point now) {
  const auto deadline = async_deadline();
  const bool bound_reached = taken_async_.bytes + queue_async_.bytes >= config_.async_max_bytes;
  if ((deadline && (now >= *deadline || bound_reached)) || draining_) sync_ticket_ = submitted_ticket_;
  const auto mark = mark_deadline();
  const bool mark_is_due = mark && (now >= *mark || draining_);
  return mark_is_due || sync_ticket_ > durable_ticket_ || taken_next_ < taken_.size() || queue_bytes_ >= kWriteBytes ||
         trim_requested_;
}

// Waits until there is work. Returns false if the journal thread is to exit.
bool Journal::wait_for_work() {
  std::unique_lock lock(mutex_);
  while (!abandoned_ && !work_is_due(Clock::now())) {
    if (draining_) return false;
    if (linger(lock)) continue;
    waiting_ = true;
    const uint64_t seen = submitted_ticket_;
    auto deadline = async_deadline();
    if (const auto mark = mark_deadline(); mark && (!deadline || *mark < *deadline)) deadline = mark;
    const uint32_t arrivals = arrivals_.value();
    lock.unlock();
    arrivals_.wait(arrivals, deadline);
    lock.lock();
    waiting_ = false;
    if (submitted_ticket_ != seen && Clock::now() - synced_at_ < kLinger) linger_credit_ = kLingerCredit;
  }
  if (abandoned_) return false;
  collect();
  return true;
}

// Polls briefly after a sync, since waking a sleeping thread costs the caller 15 to 35 µs on a virtual machine, and delays its
// append as much again. A prompt append refills `linger_credit_`; a fruitless poll lowers it, and contention for the core empties
// it. Returns true if the mutex was released, so the caller must recheck its conditions.
bool Journal::linger(std::unique_lock<std::mutex>& lock) {
  if (!may_linger_ || linger_credit_ == 0) return false;
  may_linger_ = false;
  const uint64_t ticket = submitted_ticket_;
  const uint32_t seen = arrivals_.value();
  lock.unlock();
  const auto nothing_came = [&] { return arrivals_.value() == seen; };
  bool is_shared = false;
  auto now = Clock::now();
  for (const auto until = now + kLinger; nothing_came() && now < until && !is_shared;) {
    for (int i = 0; i < kLooksPerYield && nothing_came(); i++) pause_cpu();
    sched_yield();
    const auto before = std::exchange(now, Clock::now());
    is_shared = now - before > kShared;
  }
  lock.lock();
  if (submitted_ticket_ != ticket) {
    linger_credit_ = kLingerCredit;
  } else {
    linger_credit_ = is_shared ? 0 : linger_credit_ - 1;
  }
  return true;
}

// Moves the submitted records to the journal thread's own queue. The caller holds the mutex.
void Journal::collect() {
  if (taken_next_ == taken_.size()) {
    taken_.clear();
    taken_next_ = 0;
    taken_.swap(queue_);
    taken_copies_.clear();
    taken_copies_.swap(queue_copies_);
  } else {
    taken_.erase(taken_.begin(), taken_.begin() + static_cast<ptrdiff_t>(taken_next_));
    taken_next_ = 0;
    drop_used_copies();
    for (PendingRecord& record : queue_) {
      if (record.copy_at != PendingRecord::kNotCopied) record.copy_at += taken_copies_.size();
    }
    taken_copies_.insert(taken_copies_.end(), queue_copies_.begin(), queue_copies_.end());
    queue_copies_.clear();
    std::move(queue_.begin(), queue_.end(), std::back_inserter(taken_));
    queue_.clear();
  }
  VARVE_ASSERT(written_ticket_ + taken_.size() == submitted_ticket_);
  queue_bytes_ = 0;
  trim_is_due_ = std::exchange(trim_requested_, false);
  leave_is_due_ = std::exchange(leave_requested_, false);
  collected_ticket_ = submitted_ticket_;
  awaited_ticket_ = requested_ticket_;
  if (due_ticket_ <= durable_ticket_) due_ticket_ = sync_ticket_;
  VARVE_ASSERT(durable_ticket_ <= written_ticket_ && journal_ticket_ <= collected_ticket_);
  VARVE_ASSERT(requested_ticket_ <= sync_ticket_ && due_ticket_ <= sync_ticket_ && sync_ticket_ <= submitted_ticket_);
  run_ = {};
  if (!taken_async_.since) taken_async_.since = queue_async_.since;
  taken_async_.bytes += queue_async_.bytes;
  queue_async_ = {};
  for (size_t log = known_logs_.size(); log < logs_.size(); log++) known_logs_.push_back(logs_[log]);
}

// Frees the copies of records already journalled, which would pile up under a load that never drains the queue.
void Journal::drop_used_copies() {
  const auto is_copied = [](const PendingRecord& record) { return record.copy_at != PendingRecord::kNotCopied; };
  const auto first = std::find_if(taken_.begin(), taken_.end(), is_copied);
  const size_t used = first == taken_.end() ? taken_copies_.size() : first->copy_at;
  taken_copies_.erase(taken_copies_.begin(), taken_copies_.begin() + static_cast<ptrdiff_t>(used));
  for (auto record = first; record != taken_.end(); ++record) {
    if (is_copied(*record)) record->copy_at -= used;
  }
}

// Returns a record's payload, which is valid until the next `collect`.
const uint8_t* Journal::payload_of(const PendingRecord& record) const {
  if (record.copy_at != PendingRecord::kNotCopied) return taken_copies_.data() + record.copy_at;
  return record.segment ? record.segment->base() + record.position : record.payload.get();
}

// Performs one step of the journal thread: a direct flush, or writing and syncing a group.
std::optional<Failure> Journal::commit() {
  if (health_->failed()) return health_->failure();
  if (trim_is_due_) return trim();
  const auto mark = mark_deadline();
  const bool marks_are_due = mark && (Clock::now() >= *mark || taken_next_ == taken_.size());
  if (!marks_are_due && next_run_is_direct()) return flush_directly();
  return write_group(marks_are_due);
}

bool Journal::next_run_is_direct() {
  if (taken_next_ == taken_.size() || taken_[taken_next_].ticket <= journal_ticket_) return false;
  if (run_.end <= taken_next_) run_ = direct_.next_run(taken_, taken_next_, awaited_ticket_);
  return !run_.direct_logs.empty();
}

std::optional<Failure> Journal::flush_directly() {
  // Earlier records must become durable first, and the journal may hold unsynced groups.
  if (durable_lsn_ < lsn_) {
    if (auto failure = sync()) return failure;
  }
  const auto records = std::span(taken_).subspan(taken_next_, run_.end - taken_next_);
  VARVE_ASSERT(records.front().ticket == durable_ticket_ + 1);
  journal_ticket_ = records.back().ticket;
  bool done = false;
  if (auto failure = sync_segments(records, done); failure || !done) return failure;
  uint64_t direct_bytes = 0;
  bool needs_group = false;
  const auto now = Clock::now();
  for (PendingRecord& record : records) {
    record.is_flushed = run_.is_direct(record);
    needs_group |= !record.is_flushed || (record.mode == FlushMode::sync && known_logs_[record.log].awaits_marks);
    if (!record.is_flushed) continue;
    direct_.add_mark(record, now);
    direct_bytes += record.length;
    record.segment = {};
  }
  {
    const std::lock_guard lock(mutex_);
    counters_.direct_flushes++;
    counters_.direct_bytes += direct_bytes;
  }
  if (needs_group) return write_group(true);
  taken_next_ = run_.end;
  written_ticket_ = journal_ticket_;
  written_payload_bytes_ += direct_bytes;
  synced_at_ = now;
  may_linger_ = true;
  {
    const std::lock_guard lock(mutex_);
    publish_durable();
  }
  notify_();
  return std::nullopt;
}

// Fsyncs the records' ranges of their segments. If a file cannot be opened now, it leaves `done` false without a failure,
// and the records are journalled instead.
std::optional<Failure> Journal::sync_segments(std::span<const PendingRecord> records, bool& done) {
  struct Range {
    MappedSegment* segment;
    uint64_t from;
    uint64_t to;
    bool has_entry;
    std::optional<Failure> failure;
  };
  std::vector<Range> ranges;
  std::unordered_map<MappedSegment*, size_t> indexes;
  for (const PendingRecord& record : records) {
    if (!run_.is_direct(record)) continue;
    const auto [entry, is_new] = indexes.try_emplace(record.segment.get(), ranges.size());
    if (is_new) ranges.push_back({record.segment.get(), record.position, record.position, false, std::nullopt});
    ranges[entry->second].to = record.position + record.length;
  }
  uint64_t bytes = 0;
  uint64_t older_bytes = 0;
  for (const Range& range : ranges) {
    bytes += range.to - range.from;
    older_bytes += range.segment->dirty_before(range.from);
  }
  const auto began = Clock::now();
  // Concurrent fsyncs share the device's latency, its cache flushes and the file system's commits.
  syncers_.for_each(ranges.size(), [&](size_t i) {
    Range& range = ranges[i];
    range.has_entry = range.segment->sync_entry(range.failure);
    if (range.has_entry && !range.failure) range.failure = sync_segment(*range.segment, range.from, range.to);
  });
  for (const Range& range : ranges) {
    if (range.failure) return range.failure;
  }
  if (!std::ranges::all_of(ranges, &Range::has_entry)) return std::nullopt;
  // A file system that can only sync whole files, such as btrfs, has also written the segments' older dirty bytes. Such a flush is not
  // reported to the flush policy, since its time would overstate the cost of later ones.
  if (older_bytes <= bytes) direct_.policy().on_direct_flush(bytes, ranges.size(), ms_since(began));
  done = true;
  return std::nullopt;
}

// Fsyncs a range of one segment. Runs on any thread of the `syncers_` pool.
std::optional<Failure> Journal::sync_segment(MappedSegment& segment, uint64_t from, uint64_t to) {
  const auto began = Clock::now();
  segment.note_direct_flush(from, to);
  if (auto failure = segment.sync_range(from, to)) return failure;
  // An unreadable page was replaced by zeros, so the segment no longer holds the appended bytes.
  if (segment.poisoned()) return unreadable_page(segment);
  {
    const std::lock_guard lock(mutex_);
    count_sync(began);
    counters_.direct_syncs++;
  }
  segment.evict_flushed();
  return std::nullopt;
}

std::optional<Failure> Journal::write_group(bool marks_are_due) {
  bool asks_for_sync = false;
  uint64_t last_ticket = written_ticket_;
  uint64_t payload_bytes = 0;
  for (PendingRecord& mark : direct_.marks()) {
    const LogIdentity& identity = known_logs_[mark.log];
    group_.add(std::move(mark), identity, nullptr);
  }
  while (taken_next_ < taken_.size()) {
    PendingRecord& record = taken_[taken_next_];
    if (!record.is_flushed && (!group_.accepts(record) || next_run_is_direct())) break;
    VARVE_ASSERT(record.ticket == last_ticket + 1);
    taken_next_++;
    asks_for_sync |= record.mode == FlushMode::sync;
    last_ticket = record.ticket;
    payload_bytes += record.length;
    if (record.is_flushed) continue;
    const LogIdentity& identity = known_logs_[record.log];
    direct_.note(record, identity.awaits_marks);
    const uint8_t* const payload = payload_of(record);
    group_.add(std::move(record), identity, payload);
  }
  const uint64_t from = file_position_;
  if (!group_.empty()) {
    if (auto failure = make_room()) return failure;
    const auto began = Clock::now();
    if (auto failure = write_sealed()) return failure;
    unsynced_write_ms_ += ms_since(began);
    group_.clear();
    direct_.marks_written();
  }
  written_ticket_ = last_ticket;
  written_payload_bytes_ += payload_bytes;
  if ((marks_are_due && durable_lsn_ < lsn_) || sync_is_due(asks_for_sync)) return sync();
  // Start write-back now to shorten the later sync, which also reports any error.
  if (file_position_ > from) {
    (void)write_back(file_.file, from, file_position_ - from, SYNC_FILE_RANGE_WRITE);
  }
  return std::nullopt;
}

bool Journal::sync_is_due(bool group_asks) const {
  const std::lock_guard lock(mutex_);
  const auto is_due = [this](uint64_t ticket) { return ticket > durable_ticket_ && ticket <= written_ticket_; };
  return written_ticket_ > durable_ticket_ && (group_asks || is_due(due_ticket_) || is_due(sync_ticket_));
}

// Rolls to the next file if the group does not fit. A group larger than a whole file extends the new file.
std::optional<Failure> Journal::make_room() {
  const uint64_t needed = file_position_ + group_.padded_bytes() + kJournalBlockBytes;
  if (needed <= file_.bytes || file_position_ == kJournalBlockBytes) return std::nullopt;
  // What was written becomes durable before the journal waits for space.
  if (durable_lsn_ < lsn_) {
    if (auto failure = sync()) return failure;
  }
  bool is_lengthened = false;
  if (auto failure = files_.await_room(file_, needed, is_lengthened)) return failure;
  return is_lengthened ? lengthen_durably(needed) : roll();
}

// Lengthens the current journal file into its allocation, and syncs that before a group is written there. Otherwise a crash could leave the file
// ending in or right after a group, which recovery takes for a file that was cut short and has lost data.
std::optional<Failure> Journal::lengthen_durably(uint64_t bytes) {
  VARVE_ASSERT(bytes > file_.bytes && durable_lsn_ == lsn_);
  uint8_t* const last_block = block_.reserve(kJournalBlockBytes);
  std::fill_n(last_block, kJournalBlockBytes, uint8_t{0});
  if (const int error = write_blocks(file_.file, last_block, kJournalBlockBytes, bytes - kJournalBlockBytes); error != 0) {
    return final_failure("write", file_.path, error);
  }
  if (!health_->may_sync()) return health_->failure();
  if (const int failed = sync_data(file_.file); failed != 0) return final_failure("fdatasync", file_.path, failed);
  file_.bytes = bytes;
  return std::nullopt;
}

std::optional<Failure> Journal::roll() {
  // Sync the old file first, so that a later file's header proves it complete.
  if (durable_lsn_ < lsn_) {
    if (auto failure = sync()) return failure;
  }
  JournalFile next;
  if (auto failure = files_.take(file_.number + 1, next)) return failure;
  JournalFileEnd end;
  end.lsn = lsn_;
  end.file_number = file_.number;
  end.next_file_number = next.number;
  end.previous_checksum = checksum_;
  left_ = {std::move(file_), file_position_, end};
  file_ = std::move(next);
  file_position_ = kJournalBlockBytes;
  file_is_fresh_ = true;
  const std::lock_guard lock(mutex_);
  counters_.file_rolls++;
  return std::nullopt;
}

// Rolls to the next file if the current one is oversized, so that a checkpoint can free it. A group without records is written to the new
// file: the old file's end block then proves that the new one exists, as after any roll. The roll is put off while durable marks are
// unwritten, because they must come first in the next group. A roll that was asked for writes them instead, since under load some always are.
std::optional<Failure> Journal::trim() {
  if (leave_is_due_ && direct_.oldest_mark()) {
    if (auto failure = write_group(true)) return failure;
  }
  if (!files_.request_fitting(file_.number + 1) || direct_.oldest_mark()) return std::nullopt;
  if (!leave_is_due_ && !files_.is_oversized(file_)) return std::nullopt;
  if (auto failure = roll()) return failure;
  if (auto failure = write_sealed()) return failure;
  group_.clear();
  return sync();
}

std::optional<Failure> Journal::write_sealed() {
  const GroupPlace place{file_.number, lsn_, durable_lsn_, checksum_, file_is_fresh_};
  if (auto failure = group_.seal(place)) return failure;
  const uint64_t from = file_is_fresh_ ? 0 : file_position_;
  const uint64_t padded = group_.padded_bytes();
  // A group that extends the file also needs room for the end block.
  const uint64_t end_at = file_position_ + padded;
  const bool is_longer = end_at + kJournalBlockBytes > file_.bytes;
  if (is_longer) {
    // Allocate first: ENOSPC from the write itself would fail the store.
    if (auto failure = files_.lengthen(file_, end_at + kJournalBlockBytes)) return failure;
  }
  const auto bytes = group_.bytes();
  VARVE_ASSERT(from % kJournalBlockBytes == 0 && from + bytes.size() == end_at);
  if (const int error = write_blocks(file_.file, bytes.data(), bytes.size(), from); error != 0) {
    return final_failure("write", file_.path, error);
  }
  if (is_longer) {
    uint8_t* const zeros = block_.reserve(kJournalBlockBytes);
    std::fill_n(zeros, kJournalBlockBytes, uint8_t{0});
    if (const int error = write_blocks(file_.file, zeros, kJournalBlockBytes, end_at); error != 0) {
      return final_failure("write", file_.path, error);
    }
    file_.bytes = end_at + kJournalBlockBytes;
  }
  checksum_ = group_.checksum();
  lsn_ += padded;
  file_position_ += padded;
  file_is_fresh_ = false;
  files_.note_group(padded);
  // Request the next file early, because preparing it is slow.
  if (file_position_ >= file_.bytes / 4) files_.request(file_.number + 1);
  const std::lock_guard lock(mutex_);
  counters_.written_bytes += file_position_ - from;
  return std::nullopt;
}

std::optional<Failure> Journal::sync() {
  if (!health_->may_sync()) return health_->failure();
  const auto began = Clock::now();
  if (const int error = sync_data(file_.file); error != 0) return final_failure("fdatasync", file_.path, error);
  const double write_ms = std::exchange(unsynced_write_ms_, 0);
  direct_.policy().on_journal_sync(lsn_ - durable_lsn_, write_ms + ms_since(began));
  if (left_) {
    if (auto failure = end_left_file()) return failure;
  }
  // After a failed sync anywhere in the store, nothing more may be reported durable.
  if (health_->failed()) return health_->failure();
  durable_lsn_ = lsn_;
  // Publish the file number only after the sync, because a checkpoint may refer only to a file that exists on disk.
  current_file_.store(file_.number, std::memory_order_relaxed);
  synced_at_ = Clock::now();
  may_linger_ = true;
  direct_.marks_durable();
  {
    const std::lock_guard lock(mutex_);
    publish_durable();
    count_sync(began);
    counters_.write_ms_total += write_ms;
    counters_.durable_lsn = durable_lsn_;
  }
  notify_();
  return std::nullopt;
}

// Writes the previous file's end block. Call only after a sync, since the block asserts that all groups so far are durable.
std::optional<Failure> Journal::end_left_file() {
  LeftFile& left = *left_;
  if (!health_->may_sync()) return health_->failure();
  left.end.durable_lsn = lsn_;
  uint8_t* const block = block_.reserve(kJournalBlockBytes);
  encode_file_end(left.end, config_.directory_id, block);
  if (const int error = write_blocks(left.file.file, block, kJournalBlockBytes, left.position); error != 0) {
    return final_failure("write", left.file.path, error);
  }
  const auto began = Clock::now();
  if (const int error = sync_data(left.file.file); error != 0) {
    return final_failure("fdatasync", left.file.path, error);
  }
  left_.reset();
  const std::lock_guard lock(mutex_);
  counters_.written_bytes += kJournalBlockBytes;
  count_sync(began);
  return std::nullopt;
}

// Publishes that everything written is durable. The caller holds the mutex.
void Journal::publish_durable() {
  VARVE_ASSERT(durable_lsn_ == lsn_);
  VARVE_ASSERT(durable_ticket_ <= written_ticket_ && written_ticket_ <= collected_ticket_);
  if (written_ticket_ == collected_ticket_) taken_async_ = {};
  durable_ticket_ = written_ticket_;
  durable_payload_bytes_ = written_payload_bytes_;
  note_backlog();
}

// Updates the flag that `has_backlog` returns. The caller holds the mutex.
void Journal::note_backlog() {
  has_backlog_.store(counters_.payload_bytes - durable_payload_bytes_ > kBacklogBytes, std::memory_order_relaxed);
}

// Adds a finished sync to the statistics. The caller holds the mutex.
void Journal::count_sync(Clock::time_point began) {
  const std::chrono::duration<double, std::micro> took = Clock::now() - began;
  counters_.syncs++;
  counters_.sync_ms_total += took.count() / 1000;
  counters_.sync_latency_buckets[latency_bucket(took.count())]++;
}

void Journal::finish(const std::optional<Failure>& failure) {
  if (failure) health_->fail(*failure);
  group_.clear();
  taken_.clear();
  taken_next_ = 0;
  file_ = {};
  left_.reset();
  {
    const std::lock_guard lock(mutex_);
    failure_ = failure;
    stopped_ = true;
    queue_.clear();
  }
  notify_();
}

}  // namespace varve
