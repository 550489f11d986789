// A bounded LRU pool of the descriptors of a store's segment files; those in use may exceed the limit. A mapping needs no
// descriptor, so one is opened only to grow, write or write back the file.
//
// Syncs never use pooled descriptors. They go through the mapping, which holds its original open file and that file's write-back
// error state. So an error that occurs while no descriptor is open still reaches the next sync.
//
// The path may have been replaced or removed meanwhile. Each opening compares device and inode, and fails with disk_failed rather
// than modify another file.
#pragma once

#include <sys/types.h>

#include <cstddef>
#include <cstdint>
#include <list>
#include <mutex>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "system/failure.h"
#include "system/posix_file.h"

namespace varve {

class PooledFile;

class OpenFiles {
 public:
  OpenFiles(size_t max_open, Trace* trace) : max_open_(max_open), trace_(trace) {}

  size_t count() const;
  // Like open_file, but closes idle descriptors if the process has none left.
  int open(const std::string& path, int flags, FileDescriptor& out);

 private:
  friend class PooledFile;

  // Removes all but `keep` idle descriptors, and returns them to be closed after unlocking. The caller holds the mutex.
  std::vector<FileDescriptor> take_idle(size_t keep);

  const size_t max_open_;
  Trace* const trace_;
  mutable std::mutex mutex_;
  size_t open_ = 0;
  std::list<PooledFile*> idle_;  // files that are open but unused, most recently used first
};

class PooledFile {
 public:
  // Keeps the file's descriptor open for as long as this object lives.
  class Use {
   public:
    Use() = default;
    explicit Use(PooledFile* file) : file_(file) {}
    Use(Use&& other) noexcept : file_(std::exchange(other.file_, nullptr)) {}
    Use& operator=(Use&& other) noexcept {
      std::swap(file_, other.file_);
      return *this;
    }
    Use(const Use&) = delete;
    Use& operator=(const Use&) = delete;
    ~Use() {
      if (file_ != nullptr) file_->leave();
    }
    const FileDescriptor& descriptor() const { return file_->file_; }

   private:
    PooledFile* file_ = nullptr;
  };

  PooledFile(OpenFiles& files, std::string path) : files_(files), path_(std::move(path)) {}
  PooledFile(const PooledFile&) = delete;
  PooledFile& operator=(const PooledFile&) = delete;
  ~PooledFile() { close(); }

  // Records the file's device and inode.
  std::optional<Failure> identify(const FileDescriptor& file);
  // Like `identify`, and adds the newly opened descriptor to the pool.
  std::optional<Failure> adopt(FileDescriptor file);
  // Obtains the file's descriptor, reopening the file if necessary. May be called from any thread.
  std::optional<Failure> use(Use& out);
  void rename(std::string path);
  // Closes the file, which must not be in use.
  void close();

  dev_t device() const { return device_; }
  ino_t inode() const { return inode_; }
  // The file's number in the trace.
  uint32_t number() const { return number_; }

 private:
  friend class OpenFiles;

  std::optional<Failure> reopen(const std::string& path, FileDescriptor& out);
  void leave();

  OpenFiles& files_;
  dev_t device_ = 0;
  ino_t inode_ = 0;
  uint32_t number_ = 0;
  // The fields below are guarded by the mutex of `files_`. The descriptor does not change while it is in use.
  std::string path_;
  FileDescriptor file_;
  uint32_t users_ = 0;
  std::list<PooledFile*>::iterator place_;  // position in `idle_`, while open and unused
};

}  // namespace varve
