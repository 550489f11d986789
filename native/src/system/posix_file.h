// Thin, retrying wrappers of the system calls on files. Each returns 0 or an errno value. All changes that the store makes
// to its files go through here, so that a trace (trace.h) or an emulated disk (emulated_disk.h) misses none.
#pragma once

#include <sys/uio.h>

#include <cerrno>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <span>
#include <string>
#include <utility>

#include "system/aligned_buffer.h"
#include "system/trace.h"

namespace varve {

class FileDescriptor {
 public:
  FileDescriptor() = default;
  FileDescriptor(int fd, Trace* trace, uint32_t number, size_t key = 0)
      : fd_(fd), number_(number), trace_(trace), key_(key) {}
  FileDescriptor(FileDescriptor&& other) noexcept
      : fd_(std::exchange(other.fd_, -1)), number_(other.number_), trace_(other.trace_), key_(other.key_) {}
  FileDescriptor& operator=(FileDescriptor&& other) noexcept {
    if (this != &other) {
      reset();
      fd_ = std::exchange(other.fd_, -1);
      number_ = other.number_;
      trace_ = other.trace_;
      key_ = other.key_;
    }
    return *this;
  }
  FileDescriptor(const FileDescriptor&) = delete;
  FileDescriptor& operator=(const FileDescriptor&) = delete;
  ~FileDescriptor() { reset(); }

  int get() const { return fd_; }
  bool valid() const { return fd_ >= 0; }
  // The store's trace; null unless the store is traced. `number` identifies the file in the trace.
  Trace* trace() const { return kTraceable ? trace_ : nullptr; }
  uint32_t number() const { return number_; }
  // The key that identifies the file to an emulated disk.
  size_t key() const { return key_; }
  void reset();

 private:
  int fd_ = -1;
  uint32_t number_ = 0;
  Trace* trace_ = nullptr;
  size_t key_ = 0;
};

// O_CLOEXEC and O_NOFOLLOW are always added; new files get mode 0600. `trace`: null unless the store is traced.
int open_file(const std::string& path, int flags, Trace* trace, FileDescriptor& out);
int rename_file(const std::string& from, const std::string& to, Trace* trace);
int unlink_file(const std::string& path, Trace* trace);
int file_size(const FileDescriptor& file, uint64_t& out);
// `cached_size` (of a file or directory) and `read_cached` answer from the kernel's caches. They fail if they would block, before
// Linux 5.12, and for links and special files; the caller then uses a blocking call. They change nothing, so they are untraced.
int cached_size(const std::string& path, uint64_t& out);
// Reads `length` bytes from `position` on, or as many as the file has. Fails if they do not fit `into`.
int read_cached(const std::string& path, uint64_t position, uint64_t length, std::span<uint8_t> into, uint64_t& count);
// Returns 0 if no other descriptor or mapping in any process refers to the file that `fd` has open for writing, and EAGAIN if
// one does. Any other errno means that the answer is unknown.
int check_sole_user(int fd);
int truncate_file(const FileDescriptor& file, uint64_t size);
// Writes all of the pieces (which it alters) at `position`, in as few calls as the system allows.
int write_all(const FileDescriptor& file, iovec* pieces, size_t count, uint64_t position);
// Switches the file to O_DIRECT if supported; only `write_blocks` may follow. Skipped under a trace, which may inject partial
// writes.
void write_past_cache(const FileDescriptor& file);
// Writes whole blocks (AlignedBuffer) at a multiple of the block size. If O_DIRECT turns out to need another alignment, the
// file falls back to buffered writes.
int write_blocks(const FileDescriptor& file, uint8_t* blocks, size_t length, uint64_t position);
// Writes zeros into [from, to), in pieces of at most 1 MiB. `written(from, length)` is called after each piece; an error
// number that it returns ends the writing.
using PieceWritten = std::function<int(uint64_t from, uint64_t length)>;
int write_zeros(const FileDescriptor& file, uint64_t from, uint64_t to, const PieceWritten& written = nullptr);
// Free space of the file's file system; the maximum value if unknown.
uint64_t free_bytes(const FileDescriptor& file);
// Whether the file is sparse. Callers avoid allocating a range again that has no holes, because XFS refuses that on a full disk.
bool has_holes(const FileDescriptor& file);
// Whether another file has blocks of this range too, as after `cp` on XFS. Overwriting them takes new space. False if unknown.
bool is_shared(const FileDescriptor& file, uint64_t from, uint64_t to);
// Gives the file its own copy of the range's blocks. Returns 0 also where that is impossible, as on a file system that always copies on write.
int unshare_blocks(const FileDescriptor& file, uint64_t from, uint64_t to);
// Allocates [from, to) and extends the file to `to`; writes zeros where the file system cannot allocate.
int allocate(const FileDescriptor& file, uint64_t from, uint64_t to);
// Allocates [from, to) without changing the file's size; a no-op if unsupported. It changes no bytes, so it is not traced.
int allocate_blocks(const FileDescriptor& file, uint64_t from, uint64_t to);
// Frees the blocks of [from, to) without changing the file's size; a no-op if unsupported. The range must never have been
// written, so the call changes no bytes and is not traced.
int release_blocks(const FileDescriptor& file, uint64_t from, uint64_t to);
// Calls sync_file_range, which starts or awaits write-back but guarantees no durability.
int write_back(const FileDescriptor& file, uint64_t from, uint64_t length, unsigned flags);
// Whether sync_file_range is unavailable (an old emulator, a system call filter). Any other error comes from the device.
inline bool is_no_write_back(int error) { return error == ENOSYS || error == EPERM; }
// Rewrites, with O_DIRECT, bytes whose write-back may have failed in any process. After such a failure, ext4 treats the page as
// allocated on disk: later writes to it sync without error, but are lost. A direct write evicts the pages, also from mappings,
// along with the rest of their folios, which must be on disk or be written next. The bytes lie in `blocks` at `position` modulo
// the block size, with room for whole blocks.
int write_anew(const FileDescriptor& file, AlignedBuffer& blocks, size_t length, uint64_t position);
// Tells the emulated disk, if any, that bytes were written through a mapping of the file.
void note_mapped_write(const std::string& path, uint64_t position, uint64_t length);
// Waits for the emulated disk, if any, after pages of a mapping were faulted in.
void note_mapped_read();
int sync_data(const FileDescriptor& file);
// Like sync_data, for [position, position + length) of the file mapped at `base`. Write-back errors are reported through the mapping's open
// file. `number` identifies the file in the trace.
int sync_mapping(const std::string& path, uint8_t* base, uint64_t position, size_t length, Trace* trace, uint32_t number);
// Fsyncs a file with its metadata. For a directory, this also syncs its entries.
int sync_all(const FileDescriptor& file);

}  // namespace varve
