// The recorder and fault hook of one store, for tests (`openStore(path, { trace })`). A store without one holds a null pointer,
// and each hooked call looks at that pointer and nothing else; a build with VARVE_NO_TRACE does not even do that.
//
// It records, in one total order, every call that changes files, every store into a mapping, and when each sync began and ended.
// An event is recorded once its effect is complete, and a sync's begin before the system call, so a sync covers every write
// recorded before it. A concurrent write is recorded after the begin even if it was covered: a trace never overstates durability.
//
// It can inject a failure in place of a call. System calls run under the trace's mutex, syncs excepted: a traced store is
// slower, and none of its races over one file name goes unseen.
//
// Files have a number that stays through renames. Calls that node:fs makes for the store (src/disk/traced-files.ts) come in
// through `ask` and `record`.
#pragma once

#include <sys/types.h>
#include <sys/uio.h>

#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <mutex>
#include <string>
#include <vector>

namespace varve {

#ifdef VARVE_NO_TRACE
constexpr bool kTraceable = false;
#else
constexpr bool kTraceable = true;
#endif

// Keep in sync with trace_kind_name and src/disk/trace.ts.
enum class TraceKind : uint8_t {
  create,
  open,
  write,
  store,
  allocate,
  truncate,
  rename,
  unlink,
  mkdir,
  sync_begin,
  sync_end,
  write_back,
  evict,
  fault,
  latch,
  note,
};

const char* trace_kind_name(TraceKind kind);

struct TraceEvent {
  TraceKind kind = TraceKind::note;
  bool directory = false;     // the synced file is a directory
  bool asked = false;         // sync_begin: the thread had called `may_sync`, which returned true
  uint32_t file = 0;          // the file's number in the trace; 0 for none or a directory
  uint32_t sync = 0;          // begin and end of a sync have the same number
  int error = 0;              // errno of a finished sync or an injected fault
  uint64_t position = 0;      // file position; for a truncate, the new size
  uint64_t length = 0;        // for a sync: the length of the covered range, or 0 for the whole file
  std::string path;           // path relative to the data directory; '' for the directory itself
  std::string text;           // rename: the new path; fault: name of the call that failed; note: its text
  std::vector<uint8_t> bytes;  // the data of a write or store, unless all zero
};

// Says which file calls fail, and how. A new fault replaces the previous one.
struct TraceFault {
  static constexpr int kShortWrite = -1;
  int error = 0;              // the errno to inject, or kShortWrite to write half of the bytes
  uint64_t call = 0;          // the nth matching call from now on fails, from 1; 0: none
  bool repeat = false;        // later calls fail too; with EINTR every other one, since it is retried
  uint32_t kinds = 0;         // bits of TraceKind (sync_begin: syncs of files and directories)
  std::string path;           // only calls on paths that contain this text fail
};

class Trace {
 public:
  // Binds the trace to one store; false if already bound. `root` has no trailing slash.
  bool attach(const std::string& root);

  // ---- hooked system calls, which return −1 and set errno as usual ----

  int open(const std::string& path, int flags, mode_t mode, uint32_t& file);
  ssize_t pwritev(uint32_t file, int fd, const iovec* pieces, int count, off_t position);
  int fallocate(uint32_t file, int fd, off_t from, off_t length);
  int ftruncate(uint32_t file, int fd, off_t size);
  int sync(uint32_t file, int fd, bool data_only);
  int sync_mapping(uint32_t file, uint8_t* base, uint64_t position, size_t length);
  int sync_file_range(uint32_t file, int fd, off_t from, off_t length, unsigned flags);
  int rename(const std::string& from, const std::string& to);
  int unlink(const std::string& path);
  // Records that bytes were written through the mapping of the file at `path`.
  void stored(const std::string& path, uint64_t position, const uint8_t* bytes, size_t length);
  // Records that the kernel was asked to drop a range of the file at `path` from its page cache.
  void evicted(const std::string& path, uint64_t position, uint64_t length);

  // ---- calls made through node:fs ----

  // Counts an upcoming call, and returns 0 or the fault to inject, which is recorded. Paths are absolute or relative.
  int ask(TraceKind kind, const std::string& path);
  // Fills in the event's relative path and file number, and records it. For the start of a sync, returns the sync's number.
  uint32_t record(TraceEvent event);

  void note(std::string text);
  // Records that this thread checked the store's health before a sync, and the result.
  void asked_to_sync(bool may);
  // Records that the store has failed, and accepts nothing from here on.
  void latched(std::string reason);
  std::vector<TraceEvent> take();
  void set_fault(TraceFault fault);
  // How many calls so far were eligible for an injected fault, and how many got one.
  uint64_t calls() const;
  uint64_t injected() const;

 private:
  struct Node {
    std::string path;  // the file's latest path
    bool directory;
  };

  int sync_by(uint32_t file, uint64_t position, uint64_t length, const std::function<int()>& call);

  // The caller of the methods below must hold the mutex.
  int ask_locked(TraceKind kind, const std::string& relative);
  uint32_t record_locked(TraceEvent&& event);
  std::string relative(const std::string& path) const;
  uint32_t file_at(const std::string& relative, bool directory = false);
  const std::string& path_of(uint32_t file) const { return nodes_[file - 1].path; }
  void move(const std::string& from, const std::string& to);

  mutable std::mutex mutex_;
  std::string prefix_;
  std::vector<TraceEvent> events_;
  std::map<std::string, uint32_t> files_;  // file numbers by relative path
  std::vector<Node> nodes_;                // indexed by file number − 1
  uint32_t syncs_ = 0;
  TraceFault fault_;
  uint64_t matching_calls_ = 0;
  uint64_t calls_ = 0;
  uint64_t injected_ = 0;
};

}  // namespace varve
