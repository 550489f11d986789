#include "system/posix_file.h"

#include <fcntl.h>
#include <limits.h>
#include <linux/fiemap.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <csignal>
#include <memory>

#include "system/emulated_disk.h"

namespace varve {
namespace {

constexpr size_t kZeroPieceBytes = size_t{1} << 20;

template <typename Call>
int retry(Call call) {
  int result;
  do {
    result = call();
  } while (result != 0 && errno == EINTR);
  return result == 0 ? 0 : errno;
}

// Like `retry`, but on an emulated disk it returns no earlier than `ends_at(disk, now)`.
template <typename EndsAt, typename Call>
int on_device(EndsAt ends_at, Call call) {
  EmulatedDisk* const disk = EmulatedDisk::installed();
  if (disk == nullptr) return retry(call);
  const EmulatedDisk::Time end = ends_at(*disk, EmulatedDisk::Clock::now());
  const int error = retry(call);
  EmulatedDisk::wait_until(end);
  return error;
}

auto end_of_sync(const FileDescriptor& file) {
  return [&file](EmulatedDisk& disk, EmulatedDisk::Time now) { return disk.sync(file.key(), now); };
}

void emulate_write(EmulatedDisk& disk, const FileDescriptor& file, uint64_t position, uint64_t length,
                   EmulatedDisk::Time began) {
  if ((::fcntl(file.get(), F_GETFL) & O_DIRECT) == 0) return disk.write_cached(file.key(), position, length);
  EmulatedDisk::wait_until(disk.write_direct(file.key(), length, began, EmulatedDisk::Clock::now() - began));
}

// Kernel ABI constants that older headers lack. They are the same on all architectures.
constexpr long kOpenat2 = 437;
constexpr uint64_t kResolveCached = 0x20;
constexpr int kReadNoWait = 0x8;

int open_cached(const std::string& path, int flags, FileDescriptor& out, struct stat& status) {
  const struct {
    uint64_t flags, mode, resolve;
  } how{static_cast<uint64_t>(flags | O_CLOEXEC | O_NOFOLLOW), 0, kResolveCached};
  const long fd = ::syscall(kOpenat2, AT_FDCWD, path.c_str(), &how, sizeof how);
  if (fd < 0) return errno;
  out = FileDescriptor(static_cast<int>(fd), nullptr, 0);
  return ::fstat(out.get(), &status) == 0 ? 0 : errno;
}

}  // namespace

void FileDescriptor::reset() {
  // Ignore the result: callers that need durability have already synced.
  if (fd_ >= 0) ::close(fd_);
  fd_ = -1;
}

int open_file(const std::string& path, int flags, Trace* trace, FileDescriptor& out) {
  constexpr int kAlways = O_CLOEXEC | O_NOFOLLOW;
  constexpr mode_t kMode = 0600;
  if (!kTraceable) trace = nullptr;
  uint32_t number = 0;
  int fd;
  do {
    fd = trace != nullptr ? trace->open(path, flags | kAlways, kMode, number)
                          : ::open(path.c_str(), flags | kAlways, kMode);
  } while (fd < 0 && errno == EINTR);
  if (fd < 0) return errno;
  out = FileDescriptor(fd, trace, number, EmulatedDisk::installed() != nullptr ? EmulatedDisk::key(path) : 0);
  return 0;
}

int rename_file(const std::string& from, const std::string& to, Trace* trace) {
  if (!kTraceable) trace = nullptr;
  return retry([&] { return trace != nullptr ? trace->rename(from, to) : ::rename(from.c_str(), to.c_str()); });
}

int unlink_file(const std::string& path, Trace* trace) {
  if (!kTraceable) trace = nullptr;
  return retry([&] { return trace != nullptr ? trace->unlink(path) : ::unlink(path.c_str()); });
}

int file_size(const FileDescriptor& file, uint64_t& out) {
  struct stat status {};
  if (::fstat(file.get(), &status) != 0) return errno;
  out = static_cast<uint64_t>(status.st_size);
  return 0;
}

int cached_size(const std::string& path, uint64_t& out) {
  FileDescriptor file;
  struct stat status {};
  if (const int error = open_cached(path, O_PATH, file, status); error != 0) return error;
  if (!S_ISREG(status.st_mode) && !S_ISDIR(status.st_mode)) return EINVAL;
  out = static_cast<uint64_t>(status.st_size);
  return 0;
}

int read_cached(const std::string& path, uint64_t position, uint64_t length, std::span<uint8_t> into, uint64_t& count) {
  FileDescriptor file;
  struct stat status {};
  if (const int error = open_cached(path, O_RDONLY | O_NONBLOCK, file, status); error != 0) return error;
  if (!S_ISREG(status.st_mode)) return EINVAL;
  const auto size = static_cast<uint64_t>(status.st_size);
  count = std::min(length, size - std::min(size, position));
  if (count == 0) return 0;
  if (count > into.size()) return EFBIG;
  const iovec piece{into.data(), count};
  const long result = ::syscall(SYS_preadv2, file.get(), &piece, 1L, position, 0L, kReadNoWait);
  if (result < 0) return errno;
  return static_cast<uint64_t>(result) == count ? 0 : EAGAIN;
}

// Probes with a write lease, which the kernel grants only if nobody else has the file open.
int check_sole_user(int fd) {
  // Opening the file during the lease sends us a signal. SIGIO would end the process, and SIGURG is ignored.
  if (::fcntl(fd, F_SETSIG, SIGURG) != 0 || ::fcntl(fd, F_SETLEASE, F_WRLCK) != 0) return errno;
  return ::fcntl(fd, F_SETLEASE, F_UNLCK) == 0 ? 0 : errno;
}

int truncate_file(const FileDescriptor& file, uint64_t size) {
  const auto length = static_cast<off_t>(size);
  return retry([&] {
    return file.trace() != nullptr ? file.trace()->ftruncate(file.number(), file.get(), length)
                                   : ::ftruncate(file.get(), length);
  });
}

int write_all(const FileDescriptor& file, iovec* pieces, size_t count, uint64_t position) {
  EmulatedDisk* const disk = EmulatedDisk::installed();
  // A write of no bytes returns 0, which the loop would take for a failure of the device.
  for (; count > 0 && pieces->iov_len == 0; count--) pieces++;
  while (count > 0) {
    const auto began = disk != nullptr ? EmulatedDisk::Clock::now() : EmulatedDisk::Time{};
    const auto batch = static_cast<int>(std::min<size_t>(count, IOV_MAX));
    const auto at = static_cast<off_t>(position);
    const ssize_t result = file.trace() != nullptr
                               ? file.trace()->pwritev(file.number(), file.get(), pieces, batch, at)
                               : ::pwritev(file.get(), pieces, batch, at);
    if (result < 0) {
      if (errno == EINTR) continue;
      return errno;
    }
    if (result == 0) return EIO;
    auto written = static_cast<size_t>(result);
    if (disk != nullptr) emulate_write(*disk, file, position, written, began);
    position += written;
    while (count > 0 && written >= pieces->iov_len) {
      written -= pieces->iov_len;
      pieces++;
      count--;
    }
    if (written > 0) {
      pieces->iov_base = static_cast<char*>(pieces->iov_base) + written;
      pieces->iov_len -= written;
    }
  }
  return 0;
}

void write_past_cache(const FileDescriptor& file) {
  if (file.trace() != nullptr) return;
  const int flags = ::fcntl(file.get(), F_GETFL);
  if (flags >= 0) (void)::fcntl(file.get(), F_SETFL, flags | O_DIRECT);
}

int write_blocks(const FileDescriptor& file, uint8_t* blocks, size_t length, uint64_t position) {
  iovec piece{blocks, length};
  const int error = write_all(file, &piece, 1, position);
  if (error != EINVAL) return error;
  const int flags = ::fcntl(file.get(), F_GETFL);
  if (flags < 0 || (flags & O_DIRECT) == 0 || ::fcntl(file.get(), F_SETFL, flags & ~O_DIRECT) != 0) return error;
  piece = {blocks, length};
  return write_all(file, &piece, 1, position);
}

int write_zeros(const FileDescriptor& file, uint64_t from, uint64_t to, const PieceWritten& written) {
  if (from >= to) return 0;
  const auto zeros = std::make_unique<char[]>(kZeroPieceBytes);
  while (from < to) {
    iovec piece{zeros.get(), std::min<uint64_t>(to - from, kZeroPieceBytes)};
    const size_t length = piece.iov_len;
    if (const int error = write_all(file, &piece, 1, from); error != 0) return error;
    if (written) {
      if (const int error = written(from, length); error != 0) return error;
    }
    from += length;
  }
  return 0;
}

uint64_t free_bytes(const FileDescriptor& file) {
  struct statvfs found {};
  if (::fstatvfs(file.get(), &found) != 0 || found.f_blocks == 0) return UINT64_MAX;
  return uint64_t{found.f_bavail} * found.f_frsize;
}

bool has_holes(const FileDescriptor& file) {
  struct stat status {};
  return ::fstat(file.get(), &status) != 0 || status.st_blocks * 512 < status.st_size;
}

bool is_shared(const FileDescriptor& file, uint64_t from, uint64_t to) {
  // FS_IOC_FIEMAP, whose header <linux/fs.h> conflicts with those of some C libraries.
  constexpr unsigned long kMapExtents = _IOWR('f', 11, struct fiemap);
  constexpr uint32_t kExtents = 32;
  alignas(fiemap) char buffer[sizeof(fiemap) + kExtents * sizeof(fiemap_extent)];
  auto* const map = reinterpret_cast<fiemap*>(buffer);
  while (from < to) {
    std::fill_n(buffer, sizeof buffer, 0);
    map->fm_start = from;
    map->fm_length = to - from;
    map->fm_extent_count = kExtents;
    if (::syscall(SYS_ioctl, file.get(), kMapExtents, map) != 0) return false;
    for (uint32_t i = 0; i < map->fm_mapped_extents; i++) {
      const fiemap_extent& extent = map->fm_extents[i];
      if ((extent.fe_flags & FIEMAP_EXTENT_SHARED) != 0) return true;
      from = extent.fe_logical + extent.fe_length;
    }
    if (map->fm_mapped_extents < kExtents) break;
  }
  return false;
}

int unshare_blocks(const FileDescriptor& file, uint64_t from, uint64_t to) {
  // FALLOC_FL_UNSHARE_RANGE, which musl's headers lack.
  constexpr int kUnshareRange = 0x40;
  const auto start = static_cast<off_t>(from);
  const auto length = static_cast<off_t>(to - from);
  const int error = retry([&] { return ::fallocate(file.get(), kUnshareRange | FALLOC_FL_KEEP_SIZE, start, length); });
  return error == EOPNOTSUPP || error == ENOSYS || error == EINVAL ? 0 : error;
}

int allocate(const FileDescriptor& file, uint64_t from, uint64_t to) {
  const auto start = static_cast<off_t>(from);
  const auto length = static_cast<off_t>(to - from);
  const int error = retry([&] {
    return file.trace() != nullptr ? file.trace()->fallocate(file.number(), file.get(), start, length)
                                   : ::fallocate(file.get(), 0, start, length);
  });
  if (error != EOPNOTSUPP && error != ENOSYS) return error;
  return write_zeros(file, from, to);
}

int allocate_blocks(const FileDescriptor& file, uint64_t from, uint64_t to) {
  const auto start = static_cast<off_t>(from);
  const auto length = static_cast<off_t>(to - from);
  const int error = retry([&] { return ::fallocate(file.get(), FALLOC_FL_KEEP_SIZE, start, length); });
  return error == EOPNOTSUPP || error == ENOSYS ? 0 : error;
}

int release_blocks(const FileDescriptor& file, uint64_t from, uint64_t to) {
  const auto start = static_cast<off_t>(from);
  const auto length = static_cast<off_t>(to - from);
  const int error =
      retry([&] { return ::fallocate(file.get(), FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, start, length); });
  return error == EOPNOTSUPP || error == ENOSYS ? 0 : error;
}

int write_back(const FileDescriptor& file, uint64_t from, uint64_t length, unsigned flags) {
  const auto start = static_cast<off_t>(from);
  const auto bytes = static_cast<off_t>(length);
  const auto ends_at = [&](EmulatedDisk& disk, EmulatedDisk::Time now) {
    const EmulatedDisk::Time written = disk.write_back(file.key(), from, length, now);
    return (flags & SYNC_FILE_RANGE_WAIT_AFTER) != 0 ? written : now;
  };
  return on_device(ends_at, [&] {
    return file.trace() != nullptr ? file.trace()->sync_file_range(file.number(), file.get(), start, bytes, flags)
                                   : ::sync_file_range(file.get(), start, bytes, flags);
  });
}

int write_anew(const FileDescriptor& file, AlignedBuffer& blocks, size_t length, uint64_t position) {
  constexpr uint64_t kBlock = AlignedBuffer::kAlignment;
  uint64_t size = 0;
  if (const int error = file_size(file, size); error != 0) return error;
  const uint64_t end = position + length;
  const uint64_t first = position / kBlock * kBlock;
  const uint64_t last = (end + kBlock - 1) / kBlock * kBlock;
  // Reads existing file bytes into the parts of the first and last block that the write does not cover.
  const auto fill = [&](uint64_t from, uint64_t to) {
    uint8_t* const into = blocks.data() + (from - first);
    std::fill_n(into, to - from, uint8_t{0});
    for (uint64_t at = from; at < std::min(to, size);) {
      const ssize_t result = ::pread(file.get(), into + (at - from), std::min(to, size) - at, static_cast<off_t>(at));
      if (result < 0 && errno == EINTR) continue;
      if (result < 0) return errno;
      if (result == 0) break;
      at += static_cast<uint64_t>(result);
    }
    return 0;
  };
  if (const int error = fill(first, position); error != 0) return error;
  if (const int error = fill(end, last); error != 0) return error;
  // Write back what can be written, and consume any pending error. It can be ignored, since the whole range is rewritten.
  constexpr unsigned kAll = SYNC_FILE_RANGE_WAIT_BEFORE | SYNC_FILE_RANGE_WRITE | SYNC_FILE_RANGE_WAIT_AFTER;
  (void)write_back(file, first, last - first, kAll);
  write_past_cache(file);
  if (const int error = write_blocks(file, blocks.data(), last - first, first); error != 0) return error;
  return last > std::max(size, end) ? truncate_file(file, std::max(size, end)) : 0;
}

void note_mapped_write(const std::string& path, uint64_t position, uint64_t length) {
  if (EmulatedDisk* const disk = EmulatedDisk::installed()) disk->write_cached(EmulatedDisk::key(path), position, length);
}

void note_mapped_read() {
  EmulatedDisk* const disk = EmulatedDisk::installed();
  if (disk != nullptr) EmulatedDisk::wait_until(disk->read(EmulatedDisk::take_read_bytes(), EmulatedDisk::Clock::now()));
}

int sync_data(const FileDescriptor& file) {
  return on_device(end_of_sync(file), [&] {
    return file.trace() != nullptr ? file.trace()->sync(file.number(), file.get(), true) : ::fdatasync(file.get());
  });
}

int sync_mapping(const std::string& path, uint8_t* base, uint64_t position, size_t length, Trace* trace, uint32_t number) {
  if (!kTraceable) trace = nullptr;
  const auto ends_at = [&](EmulatedDisk& disk, EmulatedDisk::Time now) {
    return disk.sync(EmulatedDisk::key(path), now, position, position + length);
  };
  return on_device(ends_at, [&] {
    return trace != nullptr ? trace->sync_mapping(number, base, position, length) : ::msync(base + position, length, MS_SYNC);
  });
}

int sync_all(const FileDescriptor& file) {
  return on_device(end_of_sync(file), [&] {
    return file.trace() != nullptr ? file.trace()->sync(file.number(), file.get(), false) : ::fsync(file.get());
  });
}

}  // namespace varve
