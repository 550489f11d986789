#include "segment/mapped_segment.h"

#include <fcntl.h>
#include <sys/mman.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>

#include "segment/sigbus_guard.h"
#include "system/assertion.h"

// MADV_POPULATE_READ needs Linux 5.14. Older kernels return EINVAL, and pages are then touched one by one, or by the append itself.
#ifndef MADV_POPULATE_READ
#define MADV_POPULATE_READ 22
#define MADV_POPULATE_WRITE 23
#endif

namespace varve {
namespace {

constexpr uint64_t kPopulatePieceBytes = uint64_t{1} << 20;
// One MADV_WILLNEED reads at most the device's read-ahead size, which is this by default.
constexpr uint64_t kAdviceBytes = uint64_t{128} << 10;
constexpr uint64_t kSyncPieceBytes = uint64_t{1} << 20;

constexpr uint64_t kBehindPieceBytes = uint64_t{256} << 10;

// Pages are prefaulted ("touched") for appends up to this length, where latency matters; larger appends use pwrite. Writing
// through the mapping costs a page fault and a slower sync than pwrite, but on prefaulted pages it halves the appending thread's time.
constexpr size_t kTouchToBytes = size_t{128} << 10;
// Without prefaulted pages, pwrite is faster from about this length on.
constexpr size_t kCallFromBytes = size_t{32} << 10;
// Replaces kTouchToBytes and kCallFromBytes when appends alternate between segments, since prefaulting them all costs more CPU than it
// saves.
constexpr size_t kScatteredBytes = size_t{8} << 10;
// Replaces both beyond a segment's first chunk, on pages that are not prefaulted. Shorter appends share one page fault.
constexpr size_t kSlowLogBytes = size_t{4} << 10;
// A store through the mapping dirties a whole folio, up to 2 MiB, which each direct flush would write again. pwrite dirties only
// its own blocks. So this many appends after a direct flush use pwrite, however short.
constexpr uint32_t kDirectAppends = 256;
// Prefaulted pages are dirty, and the kernel writes them back if they stay unused. So prefault only as far as appends get in this
// time, but at least kTouchAheadMinBytes.
constexpr auto kTouchAheadTime = std::chrono::milliseconds(50);
constexpr uint64_t kTouchAheadMinBytes = uint64_t{512} << 10;

// Preallocation takes at most the free space divided by this value, which leaves room on a nearly full disk for other logs and
// for the writes that delete records.
constexpr uint64_t kFreePerAheadByte = 2;

// The approximate limit on preallocated space, summed over all mapped segments of a store.
constexpr uint64_t kStoreChunkBytes = uint64_t{1} << 30;

// After this many bytes of sequential reads, a reader is assumed to be scanning the segment.
constexpr uint64_t kScanBytes = uint64_t{2} << 20;

// A standby segment keeps this much of its end cached, for the readers that arrive if its replica becomes the leader. It must be at
// least HOT_BYTES of src/segment/segment.ts.
constexpr uint64_t kStandbyCachedBytes = uint64_t{4} << 20;
// One direct flush evicts at most this much, since acknowledgements wait for it. Older pages are left to the kernel.
constexpr uint64_t kEvictMaxBytes = uint64_t{16} << 20;
// Evicting dirty pages makes the kernel write them, which delays the next flush. So eviction skips the bytes before a direct flush if more
// than this many of them are dirty.
constexpr uint64_t kEvictedDirtyBytes = uint64_t{1} << 20;

constexpr uint64_t kUnbounded = UINT64_MAX;
constexpr int kReservation = MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE;

uint64_t page_bytes() {
  static const auto bytes = static_cast<uint64_t>(sysconf(_SC_PAGESIZE));
  return bytes;
}

// The page cache's largest folio is what one page table maps, up to 2,048 pages: 2, 32 or 128 MiB with pages of 4, 16 or 64 KiB.
uint64_t max_folio_bytes() { return page_bytes() * std::min<uint64_t>(page_bytes() / 8, 2048); }

uint64_t round_up(uint64_t bytes, uint64_t unit) { return (bytes + unit - 1) / unit * unit; }

// Reads a byte of each page, so that the SIGBUS guard replaces any unreadable page with zeros.
void read_pages(const uint8_t* from, uint64_t length) {
  for (uint64_t at = 0; at < length; at += page_bytes()) {
    (void)*static_cast<const volatile uint8_t*>(from + at);
  }
}

}  // namespace

bool is_writable(const uint8_t* address) {
  const uintptr_t page = reinterpret_cast<uintptr_t>(address) / page_bytes() * page_bytes();
  return madvise(reinterpret_cast<void*>(page), 1, MADV_POPULATE_WRITE) == 0;
}

SegmentRef::SegmentRef(MappedSegment* segment) : segment_(segment) {
  if (segment_ != nullptr) segment_->users_.fetch_add(1, std::memory_order_relaxed);
}

SegmentRef::~SegmentRef() {
  if (segment_ != nullptr && segment_->users_.fetch_sub(1, std::memory_order_acq_rel) == 1) segment_->left_by_engine();
}

ViewRef::ViewRef(const SegmentRef& segment) : segment_(segment.get()) {
  segment_->references_.fetch_add(1, std::memory_order_relaxed);
}

ViewRef::~ViewRef() { segment_->release(); }

MappedSegment::MappedSegment(std::string path, std::shared_ptr<SegmentContext> context)
    : path_(std::move(path)), context_(std::move(context)), file_(context_->files(), path_) {}

MappedSegment::~MappedSegment() {
  if (view_guard_slot_ >= 0) sigbus_guard::unwatch(view_guard_slot_);
  if (view_base_ != nullptr) context_->unmap(*this, view_base_, reserved_ + kPaddingBytes);
  if (registered_) context_->unmapped(*this);
}

void MappedSegment::left_by_engine() {
  if (guard_slot_ >= 0) sigbus_guard::unwatch(guard_slot_);
  // Close first, so that the mapping holds the last reference to a removed file.
  file_.close();
  if (base_ != nullptr) context_->unmap(*this, base_, reserved_);
  if (registered_) context_->left_by_engine();
  release();
}

void MappedSegment::release() {
  if (references_.fetch_sub(1, std::memory_order_acq_rel) == 1) delete this;
}

std::optional<Failure> MappedSegment::create(std::string path, uint64_t reserve_bytes,
                                             std::shared_ptr<SegmentContext> context, SegmentRef& out,
                                             SegmentWriter writer) {
  SegmentRef segment(new MappedSegment(std::move(path), std::move(context)));
  segment->writer_ = writer;
  // Reserve the address space first, so that a failure to do so leaves no file behind.
  if (auto failure = segment->reserve_for_writing(reserve_bytes)) return failure;
  FileDescriptor file;
  if (const int error = segment->context_->files().open(segment->path_, O_RDWR | O_CREAT | O_EXCL, file); error != 0) {
    return system_failure("creation", segment->path_, error);
  }
  if (auto failure = segment->map_writable(std::move(file), 0)) {
    // Remove the empty file that was just created, or it would block the next attempt.
    (void)unlink_file(segment->path_, segment->trace());
    return failure;
  }
  out = std::move(segment);
  return std::nullopt;
}

std::optional<Failure> MappedSegment::open_writable(std::string path, uint64_t reserve_bytes, uint64_t size,
                                                    std::shared_ptr<SegmentContext> context, SegmentRef& out,
                                                    SegmentWriter writer, Tail tail) {
  SegmentRef segment(new MappedSegment(std::move(path), std::move(context)));
  segment->writer_ = writer;
  if (size > reserve_bytes) {
    return Failure{FailureCode::invalid_argument, "size of " + segment->path_ + " exceeds reserveBytes"};
  }
  if (auto failure = segment->reserve_for_writing(reserve_bytes)) return failure;
  FileDescriptor file;
  if (const int error = segment->context_->files().open(segment->path_, O_RDWR, file); error != 0) {
    return system_failure("open", segment->path_, error);
  }
  uint64_t present = 0;
  if (const int error = file_size(file, present); error != 0) {
    return system_failure("fstat", segment->path_, error);
  }
  if (present < size) {
    return Failure{FailureCode::invariant_broken, segment->path_ + " has " + std::to_string(present) +
                                                      " bytes; expected at least " + std::to_string(size)};
  }
  if (present > size && tail == Tail::cut) {
    if (const int error = truncate_file(file, size); error != 0) {
      return system_failure("truncation", segment->path_, error);
    }
  }
  segment->may_be_shared_ = present > 0;
  segment->has_kept_tail_ = present > size && tail == Tail::keep;
  if (segment->has_kept_tail_) {
    segment->kept_tail_to_ = round_up(present, page_bytes());
    if (has_holes(file)) segment->hole_to_.store(present, std::memory_order_relaxed);
  }
  if (auto failure = segment->map_writable(std::move(file), size)) return failure;
  out = std::move(segment);
  return std::nullopt;
}

std::optional<Failure> MappedSegment::open_read_only(std::string path, std::shared_ptr<SegmentContext> context,
                                                     SegmentRef& out) {
  SegmentRef segment(new MappedSegment(std::move(path), std::move(context)));
  FileDescriptor file;
  if (const int error = segment->context_->files().open(segment->path_, O_RDONLY, file); error != 0) {
    return system_failure("open", segment->path_, error);
  }
  uint64_t size = 0;
  if (const int error = file_size(file, size); error != 0) {
    return system_failure("fstat", segment->path_, error);
  }
  if (auto failure = segment->file_.identify(file)) return failure;
  if (auto failure = segment->set_reserve_bytes(size)) return failure;
  if (auto failure = segment->reserve(false, segment->view_base_, segment->view_guard_slot_)) return failure;
  segment->view_mapped_ = segment->reserved_;
  if (size > 0 &&
      mmap(segment->view_base_, segment->reserved_, PROT_READ, MAP_SHARED | MAP_FIXED, file.get(), 0) == MAP_FAILED) {
    return segment->mapping_failure("mmap", errno);
  }
  segment->begin(size);
  out = std::move(segment);
  return std::nullopt;
}

std::optional<Failure> MappedSegment::set_reserve_bytes(uint64_t reserve_bytes) {
  if (reserve_bytes > kMaxReserveBytes) {
    return Failure{FailureCode::invalid_argument, "reserveBytes of " + path_ + " is larger than 1 TiB"};
  }
  reserve_bytes_ = reserve_bytes;
  reserved_ = round_up(reserve_bytes, page_bytes());
  return std::nullopt;
}

std::optional<Failure> MappedSegment::reserve(bool writable, uint8_t*& base, int& guard_slot) {
  if (reserved_ == 0) return std::nullopt;
  const uint64_t length = reserved_ + (writable ? 0 : kPaddingBytes);
  void* address = mmap(nullptr, length, PROT_READ, kReservation, -1, 0);
  if (address == MAP_FAILED) return mapping_failure("mmap (reservation)", errno);
  base = static_cast<uint8_t*>(address);
  guard_slot = sigbus_guard::watch(base, reserved_, writable, mark_.get());
  if (guard_slot < 0) {
    munmap(address, length);
    base = nullptr;
    return mapping_failure("mmap (reservation)", ENOMEM);
  }
  return std::nullopt;
}

std::optional<Failure> MappedSegment::reserve_for_writing(uint64_t reserve_bytes) {
  writable_ = true;
  if (auto failure = set_reserve_bytes(reserve_bytes)) return failure;
  return reserve(true, base_, guard_slot_);
}

// Maps the file at its maximum possible length. Pages beyond the end of the file are never accessed.
std::optional<Failure> MappedSegment::map_writable(FileDescriptor file, uint64_t size) {
  if (reserved_ > 0 &&
      mmap(base_, reserved_, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_FIXED, file.get(), 0) == MAP_FAILED) {
    return mapping_failure("mmap", errno);
  }
  if (auto failure = file_.adopt(std::move(file))) return failure;
  if (size > 0) next_chunk_ = kReopenedChunkBytes;
  begin(size);
  read_around(false);
  return std::nullopt;
}

void MappedSegment::begin(uint64_t size) {
  size_ = size;
  written_back_.store(size, std::memory_order_relaxed);
  behind_target_.store(size, std::memory_order_relaxed);
  allocated_.store(size, std::memory_order_release);
  registered_ = true;
  context_->mapped(*this, path_);
  context_->grown(size);
}

// Turns the kernel's read-around on or off. Filling sixteen or more pages around a fault helps a growing segment, but wastes 64 KiB on one
// that holds only a few bytes.
void MappedSegment::read_around(bool wanted) {
  const std::lock_guard lock(view_mutex_);
  if (reserved_ > 0) (void)madvise(base_, reserved_, wanted ? MADV_NORMAL : MADV_RANDOM);
  large_folios_to_.store(wanted ? kUnbounded : allocated_bytes(), std::memory_order_relaxed);
}

// Called after a read, whose read-ahead may have reached the end of the file.
void MappedSegment::note_read_ahead() {
  const std::lock_guard lock(view_mutex_);
  large_folios_to_.store(std::max(large_folios_to_.load(std::memory_order_relaxed), allocated_bytes()), std::memory_order_relaxed);
}

// ENOMEM nearly always means one of the limits named below. Like a full disk, it changed nothing and is temporary: it ends when
// other segments are unmapped.
Failure MappedSegment::mapping_failure(const char* call, int error) const {
  Failure failure = system_failure(call, path_, error);
  if (error == ENOMEM) {
    failure.code = FailureCode::disk_full;
    failure.error_number = error;
    failure.message +=
        "; nothing was changed, the process is out of address space: raise ulimit -v or vm.max_map_count, or lower "
        "segmentBytes";
  }
  return failure;
}

std::optional<Failure> MappedSegment::view(const uint8_t*& out) {
  const std::lock_guard lock(view_mutex_);
  if (view_base_ == nullptr) {
    if (auto failure = reserve(false, view_base_, view_guard_slot_)) return failure;
  }
  if (auto failure = extend_view(allocated_bytes())) return failure;
  out = view_base_;
  return std::nullopt;
}

// Extends the read-only mapping; the caller holds view_mutex_. It duplicates the writable mapping, so it needs no descriptor
// and stays one memory area however often the file grows. The new range lies beyond every view handed out.
std::optional<Failure> MappedSegment::extend_view(uint64_t to) {
  const uint64_t end = round_up(to, page_bytes());
  if (view_base_ == nullptr || end <= view_mapped_) return std::nullopt;
  VARVE_ASSERT(end <= reserved_);
  uint8_t* const at = view_base_ + view_mapped_;
  const uint64_t length = end - view_mapped_;
  if (mremap(base_ + view_mapped_, 0, length, MREMAP_MAYMOVE | MREMAP_FIXED, at) == MAP_FAILED ||
      madvise(at, length, MADV_NORMAL) != 0 || mprotect(at, length, PROT_READ) != 0) {
    const int error = errno;
    // Restore the reservation, so that no hole is left in the address range.
    mmap(at, length, PROT_READ, kReservation | MAP_FIXED, -1, 0);
    if (poisoned()) return unreadable();
    return mapping_failure("mremap", error);
  }
  view_mapped_ = end;
  return std::nullopt;
}

Failure MappedSegment::unreadable() const {
  return {FailureCode::disk_failed, "a page of " + path_ + " could not be read or written (SIGBUS)"};
}

// Unshares the blocks that appends will overwrite, while a lack of space can still refuse the append. The blocks before them in the same
// folio stay shared, since copying them could take more than the reserve has.
std::optional<Failure> MappedSegment::unshare_tail(const FileDescriptor& file, uint64_t size) {
  const uint64_t folio_bytes = page_bytes() * (page_bytes() / 8);
  if (!is_shared(file, size / folio_bytes * folio_bytes, UINT64_MAX)) return std::nullopt;
  shared_to_.store(round_up(size, folio_bytes), std::memory_order_relaxed);
  const uint64_t from = size / page_bytes() * page_bytes();
  const uint64_t to = std::max(kept_tail_to_, round_up(size, page_bytes()));
  if (const int error = is_shared(file, from, to) ? unshare_blocks(file, from, to) : 0; error != 0) {
    return system_failure("fallocate", path_, error);
  }
  return std::nullopt;
}

// Grows the file to at least `required` bytes. A failure changes nothing, except that a partial fallocate may leave blocks
// behind, which the next open trims.
std::optional<Failure> MappedSegment::grow(uint64_t required) {
  const std::lock_guard lock(grow_mutex_);
  const uint64_t from = allocated_.load(std::memory_order_relaxed);
  if (from >= required) return std::nullopt;
  if (closed()) return Failure{FailureCode::closed, path_ + " is closed"};
  if (ended_.load(std::memory_order_acquire)) return Failure{FailureCode::invariant_broken, path_ + " is sealed and cannot be appended to"};
  PooledFile::Use file;
  if (auto failure = file_.use(file)) return failure;
  if (may_be_shared_) {
    if (auto failure = unshare_tail(file.descriptor(), from)) return failure;
    may_be_shared_ = false;
  }
  const uint64_t wanted = std::max(required, from + std::min(next_chunk_, free_bytes(file.descriptor()) / kFreePerAheadByte));
  uint64_t to = std::min(round_up(wanted, page_bytes()), reserved_);
  int error = allocate(file.descriptor(), from, to);
  if ((error == ENOSPC || error == EDQUOT) && round_up(required, page_bytes()) < to) {
    // Retry with the minimum, to use the disk's last pages.
    to = round_up(required, page_bytes());
    error = allocate(file.descriptor(), from, to);
  }
  if (error != 0) {
    // Release the blocks that the failed fallocate kept, since they may be the disk's last free ones.
    const uint64_t unused = round_up(from, page_bytes());
    if (!has_kept_tail_ && unused < to) (void)release_blocks(file.descriptor(), unused, to);
    return system_failure("fallocate", path_, error);
  }
  const std::lock_guard view_lock(view_mutex_);
  if (auto failure = extend_view(to)) return failure;
  allocated_.store(to, std::memory_order_release);
  context_->grown(to - from);
  next_chunk_ = std::min(next_chunk_ * 2, std::clamp(kStoreChunkBytes / context_->count(), kMinChunkBytes, kMaxChunkBytes));
  return std::nullopt;
}

std::optional<Failure> MappedSegment::append(const uint8_t* source, size_t length, uint64_t& position) {
  if (closed()) return Failure{FailureCode::closed, path_ + " is closed"};
  if (!writable_) return Failure{FailureCode::invariant_broken, path_ + " was opened read-only"};
  if (ended_.load(std::memory_order_relaxed)) return Failure{FailureCode::invariant_broken, path_ + " is sealed and cannot be appended to"};
  if (context_->health().failed()) return context_->health().failure();
  if (length > reserve_bytes_ - size_) {
    return Failure{FailureCode::invariant_broken, "append of " + std::to_string(length) + " bytes to " + path_ +
                                                      " at " + std::to_string(size_) + " exceeds its " +
                                                      std::to_string(reserve_bytes_) + " reserved bytes"};
  }
  if (allocated_.load(std::memory_order_acquire) < size_ + length) {
    if (auto failure = grow(size_ + length)) return failure;
  }
  if (auto failure = store(source, length)) return failure;
  if (poisoned()) return unreadable();
  position = size_;
  size_ += length;
  return std::nullopt;
}

// Copies bytes to the end of the segment, which must be allocated.
std::optional<Failure> MappedSegment::store(const uint8_t* source, size_t length) {
  VARVE_ASSERT(size_ + length <= allocated_bytes() && allocated_bytes() <= reserved_);
  const bool is_scattered = context_->note_append(*this);
  const bool is_flushed = is_flushed_directly();
  if (is_flushed) direct_appends_left_.fetch_sub(1, std::memory_order_relaxed);
  touches_.store(!is_flushed && length <= (is_scattered ? kScatteredBytes : kTouchToBytes), std::memory_order_relaxed);
  PooledFile::Use file;
  size_t call_from_bytes = is_scattered ? kScatteredBytes : kCallFromBytes;
  // Where the kernel has read ahead, writing a few bytes through the mapping may dirty a whole large folio.
  if (size_ >= kMinChunkBytes) call_from_bytes = size_ < large_folios_to_.load(std::memory_order_relaxed) ? 0 : kSlowLogBytes;
  if (must_write_by_call() || is_written_by_call(length, is_flushed ? 0 : call_from_bytes)) {
    const auto failure = file_.use(file);
    if (!failure) return write(file.descriptor(), source, length);
    // If the file cannot be opened, the append can go through the mapping, which needs no descriptor.
    if (writer_ == SegmentWriter::pwrite || must_write_by_call()) return failure;
  }
  std::memcpy(base_ + size_, source, length);
  if (Trace* const trace = this->trace()) trace->stored(path_, size_, source, length);
  note_mapped_write(path_, size_, length);
  return std::nullopt;
}

// A large folio may span the allocated space and the hole after it. A store through the mapping reserves blocks for the whole folio,
// and raises SIGBUS if the disk is full, whereas pwrite needs only the blocks that it writes.
bool MappedSegment::is_before_hole() const { return allocated_bytes() < hole_to_.load(std::memory_order_relaxed); }

// The same holds for a folio with shared blocks.
bool MappedSegment::must_write_by_call() const { return is_before_hole() || size_ < shared_to_.load(std::memory_order_relaxed); }

bool MappedSegment::is_written_by_call(size_t length, size_t from_bytes) const {
  if (writer_ != SegmentWriter::cheaper) return writer_ == SegmentWriter::pwrite;
  return length >= from_bytes && size_ + length > touched_to_.load(std::memory_order_relaxed);
}

std::optional<Failure> MappedSegment::write(const FileDescriptor& file, const uint8_t* source, size_t length) {
  iovec piece{const_cast<uint8_t*>(source), length};
  const int error = write_all(file, &piece, 1, size_);
  if (error == 0) return std::nullopt;
  const Failure failure = final_failure("write", path_, error);
  context_->health().fail(failure);
  return failure;
}

bool MappedSegment::request_prepare(uint64_t bytes, std::chrono::steady_clock::time_point now) {
  if (!writable_) return false;
  const uint64_t target = std::min(reserve_bytes_, size_ + std::min(bytes, reserve_bytes_));
  uint64_t touch_target = target;
  if (requested_at_) {
    const auto elapsed = std::max<std::chrono::nanoseconds>(now - *requested_at_, std::chrono::milliseconds(1));
    const auto requests = std::max<uint64_t>(2, static_cast<uint64_t>(kTouchAheadTime / elapsed));
    touch_target = std::min(target, size_ + std::max(kTouchAheadMinBytes, requests * (size_ - requested_size_)));
  }
  requested_at_ = now;
  requested_size_ = size_;
  const auto raise = [](std::atomic<uint64_t>& value, uint64_t to) {
    if (to <= value.load(std::memory_order_relaxed)) return false;
    value.store(to, std::memory_order_release);
    return true;
  };
  const bool allocates = raise(prepare_target_, target);
  if (!raise(touch_target_, touch_target) && !allocates) return false;
  return !prepare_posted_.exchange(true, std::memory_order_acq_rel);
}

uint64_t MappedSegment::room_ahead() {
  PooledFile::Use file;
  return file_.use(file) ? 0 : free_bytes(file.descriptor()) / kFreePerAheadByte;
}

void MappedSegment::prepare(uint64_t from) {
  prepare_posted_.store(false, std::memory_order_release);
  const uint64_t target = std::min(prepare_target_.load(std::memory_order_acquire), allocated_bytes() + room_ahead());
  // The target is read again in each round: `release_ahead` resets it to 0, and this loop must not allocate the freed space again.
  while (allocated_bytes() < std::min(target, prepare_target_.load(std::memory_order_acquire))) {
    if (grow(std::min(target, allocated_bytes() + kMaxChunkBytes))) return;
  }
  if (writer_ == SegmentWriter::pwrite) return;
  if (touched_to_.load(std::memory_order_relaxed) == 0 && touches_.load(std::memory_order_relaxed)) read_around(true);
  // Populating only faults pages in; it changes no byte, so it may run beside the appending thread.
  from = std::max(from, touched_to_.load(std::memory_order_relaxed));
  const uint64_t to = std::min(target, touch_target_.load(std::memory_order_acquire));
  for (uint64_t at = from / page_bytes() * page_bytes(); at < to; at += kPopulatePieceBytes) {
    const std::lock_guard lock(populate_mutex_);
    if (ended_.load(std::memory_order_acquire)) return;
    if (writer_ == SegmentWriter::cheaper && !touches_.load(std::memory_order_relaxed)) return;
    const uint64_t bytes = std::min(kPopulatePieceBytes, round_up(to - at, page_bytes()));
    // After `release_ahead`, prefaulting would take the freed blocks back.
    if (at < shared_to_.load(std::memory_order_relaxed)) return;
    if (is_before_hole() || at + bytes > round_up(allocated_bytes(), page_bytes())) return;
    if (madvise(base_ + at, bytes, MADV_POPULATE_WRITE) != 0) return;
    touched_to_.store(at + bytes, std::memory_order_relaxed);
  }
}

bool MappedSegment::release_ahead() {
  if (!writable_ || context_->health().failed()) return false;
  prepare_target_.store(0, std::memory_order_release);
  const uint64_t kept = std::max(kept_tail_to_, round_up(size_ + kMinChunkBytes, page_bytes()));
  const std::lock_guard grow_lock(grow_mutex_);
  const uint64_t to = allocated_bytes();
  if (to <= kept) return false;
  const std::lock_guard populate_lock(populate_mutex_);
  PooledFile::Use file;
  if (file_.use(file)) return false;
  // A call that fails may have freed a part, so the whole range must be allocated again before it is written.
  const int error = release_blocks(file.descriptor(), kept, to);
  hole_to_.store(std::max(to, hole_to_.load(std::memory_order_relaxed)), std::memory_order_relaxed);
  allocated_.store(kept, std::memory_order_release);
  context_->shrunk(to - kept);
  touched_to_.store(std::min(kept, touched_to_.load(std::memory_order_relaxed)), std::memory_order_relaxed);
  next_chunk_ = kMinChunkBytes;
  return error == 0;
}

void MappedSegment::release_tail(uint64_t stored_bytes) {
  if (!writable_ || has_kept_tail_ || context_->health().failed()) return;
  const std::lock_guard grow_lock(grow_mutex_);
  const std::lock_guard populate_lock(populate_mutex_);
  PooledFile::Use file;
  uint64_t to = 0;
  if (file_.use(file) || file_size(file.descriptor(), to) != 0) return;
  const uint64_t from = round_up(stored_bytes, page_bytes());
  if (from < to) (void)release_blocks(file.descriptor(), from, to);
}

bool MappedSegment::is_cached(uint64_t position, uint64_t length) const {
  unsigned char pages[512];
  const uint64_t end = round_up(position + length, page_bytes());
  for (uint64_t at = position / page_bytes() * page_bytes(); at < end; at += sizeof pages * page_bytes()) {
    const uint64_t count = std::min<uint64_t>(sizeof pages, (end - at) / page_bytes());
    if (mincore(base() + at, count * page_bytes(), pages) != 0) return false;
    if (std::any_of(pages, pages + count, [](unsigned char page) { return (page & 1) == 0; })) return false;
  }
  return true;
}

// Enables kernel read-ahead in huge folios once the reads look like a scan. That keeps the device busy between calls, and takes
// a twentieth of the CPU time of reading single pages.
bool MappedSegment::reads_ahead(uint64_t position, uint64_t end) {
  if (position < scan_from_ || position > scan_to_) scan_from_ = scan_to_ = position;
  scan_to_ = std::max(scan_to_, end);
  if (scan_to_ - scan_from_ < kScanBytes || max_folio_bytes() > kScanBytes) return false;
  if (end <= read_ahead_to_) return true;
  const std::lock_guard lock(view_mutex_);
  if (madvise(view_base_, view_mapped_, MADV_HUGEPAGE) != 0) return false;
  (void)madvise(view_base_, view_mapped_, MADV_SEQUENTIAL);
  read_ahead_to_ = view_mapped_;
  return true;
}

void MappedSegment::touch(uint64_t position, uint64_t length, const std::function<bool()>& stop) {
  const uint64_t end = std::min(allocated_bytes(), position + length);
  populate(position, end, reads_ahead(position, end), stop);
}

// Read-ahead is off only during the call, since any other fault would then read a single page.
void MappedSegment::touch_exactly(uint64_t position, uint64_t length, const std::function<bool()>& stop) {
  advise_view(MADV_RANDOM);
  populate(position, std::min(allocated_bytes(), position + length), false, stop);
  advise_view(read_ahead_to_ > 0 ? MADV_SEQUENTIAL : MADV_NORMAL);
}

void MappedSegment::advise_view(int advice) {
  const std::lock_guard lock(view_mutex_);
  (void)madvise(view_base_, view_mapped_, advice);
}

void MappedSegment::populate(uint64_t position, uint64_t end, bool is_scan, const std::function<bool()>& stop) {
  for (uint64_t at = position / page_bytes() * page_bytes(); at < end && !stop(); at += kPopulatePieceBytes) {
    uint8_t* const from = view_base_ + at;
    const uint64_t bytes = std::min(kPopulatePieceBytes, round_up(end - at, page_bytes()));
    // Ask the kernel to read the whole range at once; populating alone would read it a few pages at a time.
    for (uint64_t done = 0; !is_scan && done < bytes; done += kAdviceBytes) {
      (void)madvise(from + done, std::min(kAdviceBytes, bytes - done), MADV_WILLNEED);
    }
    if (madvise(from, bytes, MADV_POPULATE_READ) != 0) read_pages(from, bytes);
    note_mapped_read();
  }
  note_read_ahead();
}

// Write-behind stays one folio behind the end. The kernel writes a folio as a whole, so one that is still appended to would be
// written again and again.
bool MappedSegment::request_write_behind() {
  const uint64_t target = (size_ - std::min(size_, max_folio_bytes())) / kBehindPieceBytes * kBehindPieceBytes;
  if (target <= behind_target_.load(std::memory_order_relaxed)) return false;
  behind_target_.store(target);
  return !is_flushed_directly() && !behind_posted_.exchange(true);
}

void MappedSegment::write_behind(const Pause& pause) {
  behind_posted_.store(false);
  // The result can be ignored, since a failure is recorded in the store's health.
  (void)write_back_paced(behind_target_.load(), kBehindPieceBytes, pause);
}

std::optional<Failure> MappedSegment::sync(uint64_t stored_bytes, const Pause& pause) {
  Health& health = context_->health();
  if (health.failed()) return health.failure();
  // Prefault again only if the segment is still busy.
  touched_to_.store(0, std::memory_order_relaxed);
  if (large_folios_to_.load(std::memory_order_relaxed) == kUnbounded) read_around(false);
  if (stored_bytes > written_back_.load(std::memory_order_relaxed) + kSyncPieceBytes) {
    if (auto failure = write_back_paced(stored_bytes, kSyncPieceBytes, pause)) return failure;
  }
  return sync_range(0, stored_bytes);
}

std::optional<Failure> MappedSegment::sync_range(uint64_t from, uint64_t to) {
  VARVE_ASSERT(from <= to && to <= allocated_bytes());
  const std::lock_guard lock(sync_mutex_);
  Health& health = context_->health();
  if (!health.may_sync()) return health.failure();
  if (reserved_ == 0) return std::nullopt;
  const uint64_t start = from / page_bytes() * page_bytes();
  const uint64_t end = round_up(std::max(to, from + 1), page_bytes());
  if (const int error = sync_mapping(path_, base(), start, end - start, trace(), file_.number()); error != 0) {
    health.fail(final_failure("msync", path_, error));
  }
  if (health.failed()) return health.failure();
  const uint64_t written_back = written_back_.load(std::memory_order_relaxed);
  if (start <= written_back) written_back_.store(std::max(to, written_back), std::memory_order_relaxed);
  return std::nullopt;
}

// Stops prefaulting, since each sync would write the prefaulted pages and write-protect them again.
void MappedSegment::note_direct_flush(uint64_t from, uint64_t to) {
  VARVE_ASSERT(flushed_to_ <= from);
  if (dirty_before(from) > kEvictedDirtyBytes) evicted_to_ = round_up(from, max_folio_bytes());
  flushed_to_ = to;
  direct_appends_left_.store(kDirectAppends, std::memory_order_relaxed);
  touched_to_.store(0, std::memory_order_relaxed);
}

// Under heavy load, unread copies would take two thirds of the page cache from the leaders' data. Freed pages are also reused at
// once, which costs less than reclaiming others or, in a virtual machine, touching new memory.
void MappedSegment::evict_flushed() {
  if (!is_standby_.load(std::memory_order_relaxed)) return;
  // The kernel evicts only whole folios.
  const uint64_t to = (flushed_to_ - std::min(flushed_to_, kStandbyCachedBytes)) / max_folio_bytes() * max_folio_bytes();
  if (to <= evicted_to_) return;
  const uint64_t from = std::max(std::exchange(evicted_to_, to), to - std::min(to, std::max(kEvictMaxBytes, max_folio_bytes())));
  {
    const std::lock_guard lock(view_mutex_);
    if (view_base_ != nullptr) return;
  }
  PooledFile::Use file;
  if (file_.use(file)) return;
  // Unmap the pages first, since the kernel keeps mapped ones. In a shared mapping that changes no byte.
  (void)madvise(base_ + from, to - from, MADV_DONTNEED);
  (void)posix_fadvise(file.descriptor().get(), static_cast<off_t>(from), static_cast<off_t>(to - from), POSIX_FADV_DONTNEED);
  if (Trace* const trace = this->trace()) trace->evicted(path_, from, to - from);
}

bool MappedSegment::sync_entry(std::optional<Failure>& failure) {
  if (entry_durable_) return true;
  if (!context_->health().may_sync()) {
    failure = context_->health().failure();
    return true;
  }
  const std::string directory = path_.substr(0, path_.rfind('/'));
  FileDescriptor file;
  if (open_file(directory, O_RDONLY | O_DIRECTORY, trace(), file) != 0) return false;
  if (const int error = sync_all(file); error != 0) {
    failure = final_failure("fsync", directory, error);
    context_->health().fail(*failure);
    return true;
  }
  entry_durable_ = true;
  return true;
}

uint64_t MappedSegment::dirty_before(uint64_t position) const {
  return position - std::min(position, std::max(flushed_to_, written_back_.load(std::memory_order_relaxed)));
}

// Best effort: skipped if the file cannot be opened. But any error here (ENODATA, ETIMEDOUT, ENOLINK …) is a write-back error
// that the kernel reports only once. The descriptor may share the mapping's open file, whose next sync would then succeed, so the
// error is latched before any other sync can run.
std::optional<Failure> MappedSegment::write_back_paced(uint64_t to, uint64_t piece_bytes, const Pause& pause) {
  constexpr unsigned kWait = SYNC_FILE_RANGE_WAIT_BEFORE | SYNC_FILE_RANGE_WRITE | SYNC_FILE_RANGE_WAIT_AFTER;
  for (;;) {
    std::chrono::steady_clock::time_point began;
    {
      const std::lock_guard lock(sync_mutex_);
      began = std::chrono::steady_clock::now();
      const uint64_t at = written_back_.load(std::memory_order_relaxed);
      PooledFile::Use file;
      if (at >= to || closed() || context_->health().failed() || file_.use(file)) return std::nullopt;
      const uint64_t bytes = std::min(piece_bytes, to - at);
      const int error = write_back(file.descriptor(), at, bytes, kWait);
      if (is_no_write_back(error)) return std::nullopt;
      if (error != 0) {
        const Failure failure = final_failure("write-back", path_, error);
        context_->health().fail(failure);
        return failure;
      }
      written_back_.store(at + bytes, std::memory_order_relaxed);
    }
    if (!pause(std::chrono::steady_clock::now() - began)) return std::nullopt;
  }
}

}  // namespace varve
