// The journal's supply of files. A file is written with zeros once and synced (a sync of a write into written blocks
// needs no metadata commit, which makes it two to three times cheaper), and recycled by renaming it to the next number.
// Both happen on the background thread, ahead of need.
//
// The files of a resizable journal follow `resize`, but its appends never depend on that size: a file is taken shorter if the
// journal is waiting for it, or if the disk has no room for more. While its groups are large, new space is only allocated: the zeros
// would cost a whole write, to save a metadata commit that is small beside each group.
#pragma once

#include <atomic>
#include <condition_variable>
#include <cstdint>
#include <functional>
#include <memory>
#include <mutex>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "system/background.h"
#include "system/failure.h"
#include "system/health.h"
#include "system/posix_file.h"

namespace varve {

// Whether the next journal file can be created. The order of the values must match src/disk/addon.ts.
enum class JournalSpace : uint32_t {
  enough,
  lacking,  // no space for the next file yet; retrying
  waiting,  // no disk space for the next file, and the journal is blocked
  no_descriptor,  // the next file cannot be opened; retrying, while the journal lengthens its current file
  lengthened,  // no space or no inode for the next file; retrying, and the journal has lengthened its current file
};

struct JournalFile {
  FileDescriptor file;
  std::string path;
  uint64_t number = 0;
  uint64_t bytes = 0;  // length of the part that is allocated, and reads as zeros or old groups
};

class JournalFiles {
 public:
  // `spares` names the files that may be recycled. `changed` is called, on any thread, when `space` may have changed or a
  // sync has failed. A `min_file_bytes` below `file_bytes` makes the journal resizable, starting at that size.
  JournalFiles(std::string directory, uint64_t file_bytes, const std::vector<std::string>& spares,
               Background& background, std::shared_ptr<Health> health, std::function<void()> changed,
               uint64_t min_file_bytes = UINT64_MAX);

  // Opens the journal directory, so that its entries can be synced.
  std::optional<Failure> open();

  // Starts preparing the journal file with this number. One file is prepared at a time; repeated calls are harmless.
  void request(uint64_t number);
  // Waits for the journal file with this number, requesting it if necessary. Blocks while the file cannot be made.
  std::optional<Failure> take(uint64_t number, JournalFile& out);
  // Waits until the file after `current` is ready. After each failed attempt to make it, tries to extend the allocation of `current` to
  // `bytes` instead, and sets `is_lengthened` if that worked. The next file comes first, since only a file that was left can be recycled.
  std::optional<Failure> await_room(const JournalFile& current, uint64_t bytes, bool& is_lengthened);
  // Extends the allocation of a file from `take` to `bytes`, for a group that does not fit. Blocks while the disk is full.
  std::optional<Failure> lengthen(const JournalFile& file, uint64_t bytes);
  // Makes current and future calls of `take`, `await_room` and `lengthen` fail instead of waiting for disk space.
  void stop_waiting();

  // Reports the length of each group that the journal writes.
  void note_group(uint64_t bytes);

  void recycle(uint64_t number);
  // Retries at once whatever is waiting for disk space.
  void retry();

  // Sets the size of the files that are prepared from now on.
  void resize(uint64_t bytes);
  bool is_oversized(const JournalFile& file) const;
  // Requests the file with this number, and prepares it again if it is oversized. Returns true if `take` would not wait.
  bool request_fitting(uint64_t number);
  // Gives up all but `kept` of the spare files that precede `current_number`, and returns their names. One more is kept
  // unless the next file is ready.
  std::vector<std::string> take_spares(uint64_t current_number, size_t kept);

  JournalSpace space() const;

 private:
  enum class State { idle, preparing, ready, failed };

  bool set_taking(bool taking);
  void prepare(uint64_t number);
  std::optional<Failure> make(uint64_t number, uint64_t least_bytes, JournalFile& out);
  std::optional<Failure> open_spare(const JournalFile& target, FileDescriptor& out, bool& found);
  std::optional<Failure> fill(JournalFile& file, bool created, uint64_t least_bytes);
  int extend(const FileDescriptor& file, uint64_t from, uint64_t& to, bool& sync_failed);
  void wait_for_space();
  std::string path_of(const std::string& name) const { return directory_ + "/" + name; }

  const std::string directory_;
  const uint64_t max_bytes_;
  const uint64_t min_bytes_;
  std::atomic<uint64_t> wanted_bytes_;
  Background& background_;
  const std::shared_ptr<Health> health_;
  const std::function<void()> on_change_;
  FileDescriptor directory_file_;

  mutable std::mutex mutex_;
  std::condition_variable changed_;
  std::set<std::string> spares_;  // names of reusable journal files; the oldest is taken first
  State state_ = State::idle;
  uint64_t number_ = 0;
  JournalFile ready_;
  Failure failure_{FailureCode::disk_failed, ""};
  bool stop_waiting_ = false;
  // The last attempt to prepare a file found no disk space, and is being retried.
  bool lacks_space_ = false;
  uint64_t failed_attempts_ = 0;
  // The current file was lengthened since the attempts began to fail.
  bool has_lengthened_ = false;
  bool taking_ = false;
  // Space may have been freed since the last attempt.
  bool may_retry_ = false;
  // True while `lengthen` or `await_room` is waiting for disk space.
  bool lengthening_ = false;
  // True while the journal is blocked on the file being prepared, which is then written without pauses.
  std::atomic<bool> urgent_{false};
  std::atomic<bool> skips_zeros_{false};
};

}  // namespace varve
