// One segment file, mapped twice into reservations of address space that never move and never shrink: once for the engine,
// which writes and copies through it, and once, read-only, for JavaScript's views, made when the first is needed.
//
//   engine     |------------- MAP_SHARED, writable; nobody touches what lies beyond allocated_ ---------------|
//   JavaScript |------- MAP_SHARED, read-only -----------|-------- zero pages, read-only ---------------------|00|
//              0            size_             allocated_                                         reserve_bytes
//
// The padding after the read-only mapping lets an ArrayBuffer's length be rounded up (src/disk/mapped-buffers.ts).
//
// The file grows by chunks (64 KiB doubling to 16 MiB): space is allocated before anything is stored there, so a full disk
// is ENOSPC here and never SIGBUS at a store. Beyond the file JavaScript finds readable zeros instead of an inaccessible
// hole, because Node may copy the whole ArrayBuffer (structuredClone of a view does). A write through a view kills the
// process: a crash is safer than a silently corrupted log. Bytes below `size_` are never written again and the
// file is never shortened while mapped, so views stay what they were.
//
// What it costs the kernel: one area of address space for a segment that is written, two more once it is read (vm.max_map_count
// limits their number, 65530 by default); no descriptor (open_files.h); pages as they are used.
//
// Threads. One thread (JavaScript's) appends, reads `size`, makes the view and closes. Any thread may grow, sync and hold
// references. The engine's mapping and the descriptor go when the last SegmentRef goes, JavaScript's with the last ViewRef.
#pragma once

#include <atomic>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <utility>

#include "segment/open_files.h"
#include "segment/segment_context.h"
#include "system/failure.h"

namespace varve {

class MappedSegment;

// A counted reference to a segment, held by the engine. The segment is fully usable while one exists.
class SegmentRef {
 public:
  SegmentRef() = default;
  explicit SegmentRef(MappedSegment* segment);
  SegmentRef(SegmentRef&& other) noexcept : segment_(std::exchange(other.segment_, nullptr)) {}
  SegmentRef& operator=(SegmentRef&& other) noexcept {
    std::swap(segment_, other.segment_);
    return *this;
  }
  SegmentRef(const SegmentRef& other) : SegmentRef(other.segment_) {}
  SegmentRef& operator=(const SegmentRef&) = delete;
  ~SegmentRef();

  MappedSegment* get() const { return segment_; }
  MappedSegment* operator->() const { return segment_; }
  explicit operator bool() const { return segment_ != nullptr; }

 private:
  MappedSegment* segment_ = nullptr;
};

// Keeps the read-only mapping alive for JavaScript's views.
class ViewRef {
 public:
  explicit ViewRef(const SegmentRef& segment);
  ViewRef(const ViewRef&) = delete;
  ViewRef& operator=(const ViewRef&) = delete;
  ~ViewRef();
  const MappedSegment* operator->() const { return segment_; }

 private:
  MappedSegment* const segment_;
};

// Whether the memory at `address` is writable. False if the system cannot tell (before Linux 5.14).
bool is_writable(const uint8_t* address);

// How appends reach the page cache: stored through the mapping, written by a system call, or whichever is cheaper for the append
// at hand. The choice does not affect reads, syncs or crashes.
enum class SegmentWriter : uint32_t { mapped, pwrite, cheaper };

class MappedSegment {
 public:
  static constexpr uint64_t kMinChunkBytes = uint64_t{64} << 10;
  static constexpr uint64_t kReopenedChunkBytes = uint64_t{4} << 10;  // small, because a restart appends one batch to every log
  static constexpr uint64_t kMaxChunkBytes = uint64_t{16} << 20;
  static constexpr uint64_t kPaddingBytes = uint64_t{64} << 10;  // a multiple of every supported page size
  static constexpr uint64_t kMaxReserveBytes = uint64_t{1} << 40;

  // A flag that is set once a page could not be read or written. The flag may outlive the segment.
  using Mark = std::shared_ptr<std::atomic<bool>>;

  // Creates a segment. Its file must not exist yet, and is not left behind on failure.
  static std::optional<Failure> create(std::string path, uint64_t reserve_bytes, std::shared_ptr<SegmentContext> context,
                                       SegmentRef& out, SegmentWriter writer = SegmentWriter::cheaper);
  // How to treat a file's bytes beyond the size that it is opened with.
  enum class Tail {
    cut,   // truncate the extra bytes before mapping the file
    keep,  // keep the extra bytes, since they may still be mapped; appends overwrite them
  };

  static std::optional<Failure> open_writable(std::string path, uint64_t reserve_bytes, uint64_t size,
                                              std::shared_ptr<SegmentContext> context, SegmentRef& out,
                                              SegmentWriter writer = SegmentWriter::cheaper, Tail tail = Tail::cut);
  // Maps the file at its current length.
  static std::optional<Failure> open_read_only(std::string path, std::shared_ptr<SegmentContext> context, SegmentRef& out);

  MappedSegment(const MappedSegment&) = delete;
  MappedSegment& operator=(const MappedSegment&) = delete;

  // The file's path when it was opened, regardless of later renames.
  const std::string& path() const { return path_; }
  // The start of the mapping through which the engine reads and writes.
  uint8_t* base() const { return writable_ ? base_ : view_base_; }
  uint64_t size() const { return size_; }
  uint64_t reserve_bytes() const { return reserve_bytes_; }
  uint64_t allocated_bytes() const { return allocated_.load(std::memory_order_acquire); }
  bool poisoned() const { return mark_->load(std::memory_order_acquire); }
  const Mark& mark() const { return mark_; }
  bool closed() const { return closed_.load(std::memory_order_relaxed); }
  std::pair<dev_t, ino_t> file_identity() const { return {file_.device(), file_.inode()}; }

  std::optional<Failure> append(const uint8_t* source, size_t length, uint64_t& position);

  // Creates the read-only mapping for JavaScript if necessary. `out` points to reserve_bytes, followed by kPaddingBytes of zeros.
  std::optional<Failure> view(const uint8_t*& out);

  // Requests preallocation of `bytes` beyond the end; a slow segment prefaults only part of them. Returns true if a `prepare` job
  // should be posted.
  bool request_prepare(uint64_t bytes, std::chrono::steady_clock::time_point now = std::chrono::steady_clock::now());
  // Background: allocates the requested space, and prefaults it from `from` on if appends are short enough to benefit. Errors are
  // ignored, since the append will meet them again.
  void prepare(uint64_t from);

  // Frees the space that was preallocated beyond the next kMinChunkBytes and beyond a kept tail, and returns whether there was any.
  // Appends go on, and preallocation starts small again. Only the appending thread may call it.
  bool release_ahead();

  // Declares that nothing more is appended. `release_tail` may follow, on any thread.
  void end() { ended_.store(true, std::memory_order_release); }
  // Frees the unused blocks after `stored_bytes`. The file keeps its length, and the range still reads as zeros. Best effort.
  void release_tail(uint64_t stored_bytes);

  // Whether the page cache holds all of [position, position + length), which must lie within the stored bytes.
  bool is_cached(uint64_t position, uint64_t length) const;
  // Faults in [position, position + length) of the existing view, so that reading it does not block. One thread only. `stop` is
  // polled between chunks. An unreadable page poisons the segment.
  void touch(uint64_t position, uint64_t length, const std::function<bool()>& stop);
  // Like `touch`, but the kernel reads nothing beyond the range.
  void touch_exactly(uint64_t position, uint64_t length, const std::function<bool()>& stop);

  // Called with the duration of each piece written back. Returns false to stop.
  using Pause = std::function<bool(std::chrono::nanoseconds)>;

  // Returns true if a job that calls `write_behind` should be posted. Call it on the appending thread.
  bool request_write_behind();
  // Background: writes full pages back in small pieces, so that a sync finds little to do. It makes nothing durable.
  void write_behind(const Pause& pause);

  // Makes the first `stored_bytes` durable, skipping prefaulted pages beyond them. Dirty pages are first written back 1 MiB at a
  // time, because one large sync would delay every other sync on the device.
  std::optional<Failure> sync(uint64_t stored_bytes, const Pause& pause);

  // Syncs the file's directory entry, once, for a direct flush. Returns false without a failure if the directory cannot be
  // opened now; the bytes must then be journalled.
  bool sync_entry(std::optional<Failure>& failure);
  // Called before a direct flush of [from, to): the next appends use pwrite, without prefaulting.
  void note_direct_flush(uint64_t from, uint64_t to);
  // Estimates how many bytes directly before `position` have been neither written back nor flushed directly.
  uint64_t dirty_before(uint64_t position) const;
  // Makes [from, to) durable at once. Earlier dirty pages stay dirty, so the time does not depend on how many have piled up.
  std::optional<Failure> sync_range(uint64_t from, uint64_t to);

  // Declares that this is a follower's copy, which is seldom read.
  void mark_standby() { is_standby_.store(true, std::memory_order_relaxed); }
  // Called after a direct flush. Drops a standby segment's older pages from the page cache, unless it has a reader.
  void evict_flushed();

  // Declares that the engine appends no more. The mappings stay as long as references exist.
  void close() { closed_.store(true, std::memory_order_relaxed); }
  void file_renamed(const std::string& to) { file_.rename(to); }

 private:
  friend class SegmentRef;
  friend class ViewRef;

  MappedSegment(std::string path, std::shared_ptr<SegmentContext> context);
  ~MappedSegment();

  std::optional<Failure> set_reserve_bytes(uint64_t reserve_bytes);
  std::optional<Failure> reserve(bool writable, uint8_t*& base, int& guard_slot);
  std::optional<Failure> reserve_for_writing(uint64_t reserve_bytes);
  std::optional<Failure> map_writable(FileDescriptor file, uint64_t size);
  void begin(uint64_t size);
  void read_around(bool wanted);
  void note_read_ahead();
  bool reads_ahead(uint64_t position, uint64_t end);
  void advise_view(int advice);
  void populate(uint64_t position, uint64_t end, bool is_scan, const std::function<bool()>& stop);
  Failure mapping_failure(const char* call, int error) const;
  Failure unreadable() const;
  uint64_t room_ahead();
  std::optional<Failure> grow(uint64_t required);
  std::optional<Failure> store(const uint8_t* source, size_t length);
  bool is_written_by_call(size_t length, size_t from_bytes) const;
  bool is_before_hole() const;
  bool must_write_by_call() const;
  std::optional<Failure> unshare_tail(const FileDescriptor& file, uint64_t size);
  std::optional<Failure> write(const FileDescriptor& file, const uint8_t* source, size_t length);
  std::optional<Failure> extend_view(uint64_t to);
  std::optional<Failure> write_back_paced(uint64_t to, uint64_t piece_bytes, const Pause& pause);
  bool is_flushed_directly() const { return direct_appends_left_.load(std::memory_order_relaxed) > 0; }
  Trace* trace() const { return context_->health().trace(); }
  void left_by_engine();
  void release();

  std::atomic<uint32_t> references_{1};  // reference count: one per view, plus one for all SegmentRefs
  std::atomic<uint32_t> users_{0};
  const std::string path_;
  const std::shared_ptr<SegmentContext> context_;
  const Mark mark_ = std::make_shared<std::atomic<bool>>(false);
  PooledFile file_;
  uint8_t* base_ = nullptr;
  uint64_t reserved_ = 0;  // reserved address space, rounded up to whole pages
  uint64_t reserve_bytes_ = 0;
  bool writable_ = false;
  SegmentWriter writer_ = SegmentWriter::cheaper;
  bool registered_ = false;  // the segment is registered with the SegmentContext
  std::atomic<bool> closed_{false};
  std::atomic<bool> ended_{false};
  bool has_kept_tail_ = false;  // opened with Tail::keep, so an older mapping may show the bytes beyond the size
  uint64_t kept_tail_to_ = 0;   // where those bytes end
  bool may_be_shared_ = false;  // an existing file that has not grown yet; guarded by grow_mutex_
  std::atomic<uint64_t> shared_to_{0};  // a folio that begins before here may have blocks that a copy of the file shares
  std::atomic<uint64_t> hole_to_{0};  // the file may have a hole from allocated_ up to here
  int guard_slot_ = -1;
  uint64_t size_ = 0;

  std::mutex grow_mutex_;
  uint64_t next_chunk_ = kMinChunkBytes;  // size of the next preallocation; guarded by grow_mutex_
  std::atomic<uint64_t> allocated_{0};    // the file's blocks are allocated up to this position

  std::mutex view_mutex_;
  uint8_t* view_base_ = nullptr;
  uint64_t view_mapped_ = 0;  // bytes of the file mapped in the view, in whole pages; guarded by view_mutex_
  int view_guard_slot_ = -1;
  uint64_t scan_from_ = 0;  // the range that consecutive calls of `touch` have covered
  uint64_t scan_to_ = 0;
  uint64_t read_ahead_to_ = 0;  // the kernel reads ahead in the view up to here

  std::atomic<uint64_t> written_back_{0};  // position up to which pages were written back; changed under sync_mutex_, and only a hint
  std::atomic<uint64_t> behind_target_{0};
  std::atomic<bool> behind_posted_{false};
  // The kernel reports a write-back error once per open file. So syncs are serialized, and each latches its error before the
  // next, which would otherwise succeed.
  std::mutex sync_mutex_;
  bool entry_durable_ = false;  // the file's directory entry is synced; used only by the journal thread
  uint64_t flushed_to_ = 0;     // where the last direct flush ended; used only by direct flushes, which do not overlap
  uint64_t evicted_to_ = 0;     // where `evict_flushed` continues; likewise
  std::atomic<bool> is_standby_{false};
  std::atomic<uint64_t> prepare_target_{0};
  std::atomic<uint64_t> touch_target_{0};
  std::optional<std::chrono::steady_clock::time_point> requested_at_;  // time of the last `request_prepare`
  uint64_t requested_size_ = 0;                                        // the segment's size at the last `request_prepare`
  std::atomic<bool> prepare_posted_{false};
  std::atomic<bool> touches_{true};       // whether prefaulting pays off for appends of the last one's size
  std::atomic<uint64_t> touched_to_{0};   // pages from the end up to here are prefaulted
  std::atomic<uint64_t> large_folios_to_{0};  // the kernel may have read ahead up to here; changed under view_mutex_
  std::atomic<uint32_t> direct_appends_left_{0};  // appends that still use pwrite after a direct flush
  std::mutex populate_mutex_;  // ensures that no page is populated once the tail was released
};

}  // namespace varve
