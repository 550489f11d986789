#include "journal/journal_files.h"

#include <fcntl.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <chrono>
#include <utility>

#include "journal/journal_format.h"

namespace varve {
namespace {

// How often fallocate is retried on a full disk.
constexpr auto kRetryFullEvery = std::chrono::milliseconds(100);

// A file prepared in advance is written in pieces, each followed by a pause this many times as long, because journal syncs wait
// behind all other writes to the device.
constexpr int kPauseRatio = 3;

// While the journal is stalled for its next file, zero-filling stops at this length and the file is used as it is. With shorter files, the
// fsyncs that each new file needs would take too much of the time.
constexpr uint64_t kUrgentFileBytes = uint64_t{8} << 20;
// While groups are at least this large, new journal space is allocated but not filled with zeros, to avoid writing that space twice.
constexpr uint64_t kLargeGroupBytes = uint64_t{512} << 10;
// The most by which a journal file grows without being zero-filled. Small groups sync slowly in space that was never written, so the limit
// is low enough for the current burst of large groups to fill that space before small ones follow.
constexpr uint64_t kUnwrittenMaxBytes = uint64_t{16} << 20;
// A recycled file that an oversized group has lengthened by at most this much is not shortened, since the next such group would need the
// space again.
constexpr uint64_t kKeptExcessBytes = uint64_t{8} << 20;
// A result that is no error: the zero-filling of a file has stopped early, and the file is usable. No errno value is negative.
constexpr int kLongEnough = -1;

bool is_out_of_files(const Failure& failure) { return failure.error_number == EMFILE || failure.error_number == ENFILE; }

bool is_regular(const std::string& path) {
  struct stat found {};
  return ::lstat(path.c_str(), &found) == 0 && S_ISREG(found.st_mode);
}

}  // namespace

JournalFiles::JournalFiles(std::string directory, uint64_t file_bytes, const std::vector<std::string>& spares,
                           Background& background, std::shared_ptr<Health> health, std::function<void()> changed,
                           uint64_t min_file_bytes)
    : directory_(std::move(directory)),
      max_bytes_(file_bytes),
      min_bytes_(std::min(min_file_bytes, file_bytes)),
      wanted_bytes_(min_bytes_),
      background_(background),
      health_(std::move(health)),
      on_change_(std::move(changed)),
      spares_(spares.begin(), spares.end()) {}

std::optional<Failure> JournalFiles::open() {
  const int error = open_file(directory_, O_RDONLY | O_DIRECTORY, health_->trace(), directory_file_);
  if (error != 0) return system_failure("open", directory_, error);
  return std::nullopt;
}

void JournalFiles::request(uint64_t number) {
  {
    const std::lock_guard lock(mutex_);
    if (state_ == State::preparing || (state_ == State::ready && number_ == number)) return;
    state_ = State::preparing;
    number_ = number;
  }
  background_.post([this, number] { prepare(number); });
}

std::optional<Failure> JournalFiles::take(uint64_t number, JournalFile& out) {
  for (;;) {
    request(number);
    if (set_taking(true)) on_change_();
    std::unique_lock lock(mutex_);
    changed_.wait(lock, [&] { return state_ != State::preparing || (stop_waiting_ && background_.stopping()); });
    taking_ = false;
    urgent_.store(false, std::memory_order_relaxed);
    if (state_ == State::ready && number_ == number) {
      out = std::move(ready_);
      state_ = State::idle;
      return std::nullopt;
    }
    if (state_ == State::failed) return failure_;
    if (state_ == State::preparing) return Failure{FailureCode::closed, directory_ + " was closed"};
  }
}

std::optional<Failure> JournalFiles::await_room(const JournalFile& current, uint64_t bytes, bool& is_lengthened) {
  request(current.number + 1);
  urgent_.store(true, std::memory_order_relaxed);
  std::optional<Failure> failure;
  std::unique_lock lock(mutex_);
  const auto is_closed = [&] { return stop_waiting_ && background_.stopping(); };
  // An earlier failure may be outdated, so a new attempt is made first.
  may_retry_ = may_retry_ || lacks_space_;
  changed_.notify_all();
  for (uint64_t seen = failed_attempts_; !failure && !is_lengthened;) {
    changed_.wait(lock, [&] { return state_ != State::preparing || (lacks_space_ && failed_attempts_ > seen) || is_closed(); });
    if (state_ == State::ready) break;
    if (!lacks_space_ || is_closed()) {
      failure = state_ == State::failed ? failure_ : Failure{FailureCode::closed, directory_ + " was closed"};
      break;
    }
    seen = failed_attempts_;
    const bool is_last = state_ == State::failed;
    lock.unlock();
    const int error = allocate_blocks(current.file, current.bytes, bytes);
    const bool is_full = error == ENOSPC || error == EDQUOT;
    // A failed call may keep blocks beyond the end of the file, which the next file needs.
    if (is_full) (void)truncate_file(current.file, current.bytes);
    is_lengthened = error == 0;
    if (error != 0 && (!is_full || is_last)) failure = system_failure("fallocate", current.path, error);
    lock.lock();
    if (!is_full || std::exchange(lengthening_, true)) continue;
    lock.unlock();
    on_change_();
    lock.lock();
  }
  const bool tell = std::exchange(lengthening_, false) || (is_lengthened && !has_lengthened_);
  has_lengthened_ = is_lengthened && lacks_space_;
  urgent_.store(false, std::memory_order_relaxed);
  lock.unlock();
  if (tell) on_change_();
  return failure;
}

std::optional<Failure> JournalFiles::lengthen(const JournalFile& file, uint64_t bytes) {
  for (;;) {
    if (health_->failed()) return health_->failure();
    const int error = allocate_blocks(file.file, file.bytes, bytes);
    const bool is_full = error == ENOSPC || error == EDQUOT;
    std::unique_lock lock(mutex_);
    const bool tell = std::exchange(lengthening_, is_full) != is_full;
    const bool gives_up = is_full && stop_waiting_;
    lock.unlock();
    if (tell) on_change_();
    if (error == 0) return std::nullopt;
    if (!is_full || gives_up) return system_failure("fallocate", file.path, error);
    wait_for_space();
  }
}

void JournalFiles::wait_for_space() {
  std::unique_lock lock(mutex_);
  changed_.wait_for(lock, kRetryFullEvery, [this] { return stop_waiting_ || may_retry_; });
  may_retry_ = false;
}

void JournalFiles::retry() {
  {
    const std::lock_guard lock(mutex_);
    may_retry_ = true;
  }
  changed_.notify_all();
}

void JournalFiles::resize(uint64_t bytes) {
  wanted_bytes_.store(std::clamp(bytes / kJournalBlockBytes * kJournalBlockBytes, min_bytes_, max_bytes_));
}

bool JournalFiles::is_oversized(const JournalFile& file) const {
  return min_bytes_ < max_bytes_ && file.bytes > wanted_bytes_.load();
}

bool JournalFiles::request_fitting(uint64_t number) {
  {
    const std::lock_guard lock(mutex_);
    if (state_ == State::ready && number_ == number) {
      if (!is_oversized(ready_)) return true;
      ready_ = {};
      spares_.insert(journal_file_name(number));
      state_ = State::idle;
    }
  }
  request(number);
  return false;
}

std::vector<std::string> JournalFiles::take_spares(uint64_t current_number, size_t kept) {
  const std::lock_guard lock(mutex_);
  std::vector<std::string> names(spares_.begin(), spares_.lower_bound(journal_file_name(current_number)));
  names.resize(names.size() - std::min(names.size(), state_ == State::ready ? kept : kept + 1));
  for (const std::string& name : names) spares_.erase(name);
  return names;
}

// Records whether the journal is waiting for a file. Returns true if that changes the result of `space`.
bool JournalFiles::set_taking(bool taking) {
  const std::lock_guard lock(mutex_);
  taking_ = taking;
  urgent_.store(taking, std::memory_order_relaxed);
  return lacks_space_;
}

JournalSpace JournalFiles::space() const {
  const std::lock_guard lock(mutex_);
  if (lengthening_) return JournalSpace::waiting;
  if (!lacks_space_) return JournalSpace::enough;
  if (is_out_of_files(failure_)) return JournalSpace::no_descriptor;
  if (taking_) return JournalSpace::waiting;
  return has_lengthened_ ? JournalSpace::lengthened : JournalSpace::lacking;
}

void JournalFiles::stop_waiting() {
  {
    const std::lock_guard lock(mutex_);
    stop_waiting_ = true;
  }
  changed_.notify_all();
}

void JournalFiles::note_group(uint64_t bytes) {
  skips_zeros_.store(min_bytes_ < max_bytes_ && bytes >= kLargeGroupBytes, std::memory_order_relaxed);
}

void JournalFiles::recycle(uint64_t number) {
  const std::lock_guard lock(mutex_);
  spares_.insert(journal_file_name(number));
}

// Retries on a full disk until there is space or `stop_waiting` is called.
void JournalFiles::prepare(uint64_t number) {
  for (;;) {
    JournalFile file;
    const uint64_t wanted = wanted_bytes_.load();
    auto failure = make(number, wanted, file);
    if (failure && failure->code == FailureCode::disk_full && wanted > min_bytes_) {
      file = {};
      failure = make(number, min_bytes_, file);
    }
    bool again = false;
    bool tell = false;
    {
      const std::lock_guard lock(mutex_);
      const bool lacked_space = lacks_space_;
      lacks_space_ = failure && failure->code == FailureCode::disk_full;
      tell = lacks_space_ != lacked_space || (failure && (!lacks_space_ || failure->error_number != failure_.error_number));
      again = lacks_space_ && !stop_waiting_;
      if (failure) {
        failure_ = *failure;
        failed_attempts_++;
        if (!again) state_ = State::failed;
      } else {
        state_ = State::ready;
        ready_ = std::move(file);
        has_lengthened_ = false;
      }
    }
    changed_.notify_all();
    if (tell) on_change_();
    if (!again || background_.stopping()) return;
    wait_for_space();
  }
}

std::optional<Failure> JournalFiles::make(uint64_t number, uint64_t least_bytes, JournalFile& out) {
  if (health_->failed()) return health_->failure();
  out.number = number;
  out.path = path_of(journal_file_name(number));
  bool recycled = false;
  if (auto failure = open_spare(out, out.file, recycled)) return failure;
  if (!recycled) {
    const int error = open_file(out.path, O_RDWR | O_CREAT | O_EXCL, health_->trace(), out.file);
    if (error != 0) return system_failure("creation", out.path, error);
  }
  if (auto failure = fill(out, !recycled, least_bytes)) return failure;
  if (!health_->may_sync()) return health_->failure();
  if (const int error = sync_all(directory_file_); error != 0) {
    const Failure failure = final_failure("fsync", directory_, error);
    health_->fail(failure);
    return failure;
  }
  return std::nullopt;
}

// Renames the oldest spare file to the target's name and opens it, preferring one that an earlier attempt already renamed. Missing
// files, directories and links are skipped. After any other error the file stays listed for the next attempt. A file that shares blocks
// with a copy is deleted: overwriting it would take new space, and a write that finds none fails the store.
std::optional<Failure> JournalFiles::open_spare(const JournalFile& target, FileDescriptor& out, bool& found) {
  for (;;) {
    std::string name;
    {
      const std::lock_guard lock(mutex_);
      if (spares_.empty()) return std::nullopt;
      auto next = spares_.find(journal_file_name(target.number));
      if (next == spares_.end()) next = spares_.begin();
      name = *next;
      spares_.erase(next);
    }
    const auto put_back = [this](std::string spare) {
      const std::lock_guard lock(mutex_);
      spares_.insert(std::move(spare));
    };
    const std::string spare = path_of(name);
    if (!is_regular(spare)) continue;
    if (spare != target.path) {
      if (::access(target.path.c_str(), F_OK) == 0) {
        put_back(std::move(name));
        return Failure{FailureCode::invariant_broken, target.path + " exists already; a journal file is never replaced"};
      }
      if (const int error = rename_file(spare, target.path, health_->trace()); error != 0) {
        if (error == ENOENT) continue;
        put_back(std::move(name));
        return system_failure("rename", spare, error);
      }
    }
    const int error = open_file(target.path, O_RDWR, health_->trace(), out);
    if (error == ENOENT) continue;
    if (error != 0) {
      put_back(journal_file_name(target.number));
      return system_failure("open", target.path, error);
    }
    if (is_shared(out, 0, UINT64_MAX)) {
      out = {};
      if (const int kept = unlink_file(target.path, health_->trace()); kept != 0) {
        put_back(journal_file_name(target.number));
        return system_failure("unlink", target.path, kept);
      }
      continue;
    }
    found = true;
    return std::nullopt;
  }
}

// Fills a journal file with zeros. It holds no acknowledged data yet, so a full disk only abandons the attempt; space is
// allocated first to detect that early. A failed sync fails the store, unless a new file lacked space: that file is deleted,
// whereas a spare one would be synced again.
std::optional<Failure> JournalFiles::fill(JournalFile& file, bool created, uint64_t least_bytes) {
  uint64_t present = 0;
  int error = file_size(file.file, present);
  const uint64_t wanted = wanted_bytes_.load();
  if (error == 0 && present > wanted + (min_bytes_ < max_bytes_ ? 0 : kKeptExcessBytes)) {
    error = truncate_file(file.file, wanted);
    if (error == 0) present = wanted;
  }
  uint64_t bytes = std::max(present, least_bytes);
  // Allocate the existing range too: a copied data directory may have holes.
  if (error == 0) error = allocate_blocks(file.file, 0, bytes);
  if ((error == ENOSPC || error == EDQUOT) && present > 0 && !has_holes(file.file)) {
    error = present < bytes ? allocate_blocks(file.file, present, bytes) : 0;
  }
  bool sync_failed = false;
  if (error == 0 && present < bytes) {
    error = extend(file.file, present, bytes, sync_failed);
  } else if (error == 0) {
    // If a spare file's first sync failed, its length is only in memory, and no sync stores it without a new write at the end.
    error = write_zeros(file.file, present - 1, present);
  }
  // Never sync after a sync has failed elsewhere in the store.
  if (error == 0 && !health_->may_sync()) error = ECANCELED;
  // A spare file is synced too. A killed process may have filled it without a sync, and after a power cut recovery would take a
  // header without the file's length for a shortened journal.
  if (error == 0) {
    error = sync_data(file.file);
    sync_failed = error != 0;
  }
  if (error != 0) {
    if (created || truncate_file(file.file, present) != 0) {
      (void)unlink_file(file.path, health_->trace());
    } else {
      recycle(file.number);
    }
    if (error == ECANCELED && health_->failed()) return health_->failure();
    if (error == ECANCELED) return Failure{FailureCode::closed, directory_ + " was closed"};
    if (sync_failed && !(created && (error == ENOSPC || error == EDQUOT))) {
      const Failure failure = final_failure("fdatasync", file.path, error);
      health_->fail(failure);
      return failure;
    }
    return system_failure("preparation", file.path, error);
  }
  file.bytes = bytes;
  write_past_cache(file.file);
  return std::nullopt;
}

// Extends a file whose blocks are allocated up to `to`, and lowers `to` if it stops earlier. Returns 0 or an errno value.
int JournalFiles::extend(const FileDescriptor& file, uint64_t from, uint64_t& to, bool& sync_failed) {
  using Clock = std::chrono::steady_clock;
  auto began = Clock::now();
  uint64_t written = from;
  bool skips_zeros = skips_zeros_.load(std::memory_order_relaxed);
  const auto after_piece = [&](uint64_t position, uint64_t length) {
    written = position + length;
    if (background_.stopping() || health_->failed()) return ECANCELED;
    skips_zeros = skips_zeros_.load(std::memory_order_relaxed);
    if (skips_zeros) return kLongEnough;
    if (urgent_.load(std::memory_order_relaxed)) return written < std::max(min_bytes_, kUrgentFileBytes) ? 0 : kLongEnough;
    // The kernel reports a device error only once, to this wait. The file's sync would miss it.
    const int paced = write_back(file, position, length, SYNC_FILE_RANGE_WRITE | SYNC_FILE_RANGE_WAIT_AFTER);
    if (paced != 0 && !is_no_write_back(paced)) {
      sync_failed = true;
      return paced;
    }
    background_.pause(kPauseRatio * (Clock::now() - began));
    began = Clock::now();
    return 0;
  };
  const int error = skips_zeros ? kLongEnough : write_zeros(file, from, to, after_piece);
  if (error != kLongEnough) return error;
  if (written == to) return 0;
  to = skips_zeros ? std::min(to, written + kUnwrittenMaxBytes) : written;
  // The truncation frees the blocks that were allocated for the rest.
  if (const int cut = truncate_file(file, written); cut != 0) return cut;
  return to > written ? allocate(file, written, to) : 0;
}

}  // namespace varve
