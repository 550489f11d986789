// A slower device for the benchmark: the calls of posix_file.h are still made, but return no earlier than they would on a
// volume with these limits. Only harness/emulation installs one, for the whole process.
//
// - Direct writes go to the device at once. Other writes are dirty pages until a write-back or an fsync asks for them.
// - The device takes requests in order, in operations of at most 256 KiB, within its limits of operations and bytes.
// - An fsync ends one latency after the device has taken the file's pages, and concurrent ones overlap. It costs one more
//   operation for the file system's metadata, unless the file has had only direct writes since the last.
// - The time that the real device took for the last direct write is part of that latency, not added to it.
// - Reads share the queue and the limits. Their size is what the kernel read from the real device for this process, so the page
//   cache is free and read-ahead is not.
//
// The kernel's own write-back is not limited.
#pragma once

#include <atomic>
#include <chrono>
#include <cstdint>
#include <mutex>
#include <string>
#include <unordered_map>
#include <vector>

namespace varve {

class EmulatedDisk {
 public:
  using Clock = std::chrono::steady_clock;
  using Time = Clock::time_point;
  using FileKey = size_t;

  // The limits of the emulated disk; 0 means no limit.
  struct Limits {
    std::chrono::microseconds sync_latency{0};
    uint64_t operations_per_second = 0;
    uint64_t bytes_per_second = 0;
  };
  struct Totals {
    uint64_t operations = 0;
    uint64_t bytes = 0;
    uint64_t read_bytes = 0;  // a part of `bytes`
    uint64_t dirty_bytes = 0;  // what syncing every file would write now
  };

  // The installed emulated disk; null in production.
  static EmulatedDisk* installed() { return installed_.load(std::memory_order_acquire); }
  // Installs the emulated disk. The first call must come before a store opens; later ones change the limits.
  static void install(const Limits& limits);
  static FileKey key(const std::string& path) { return std::hash<std::string>{}(path); }
  // Sleeps until `end`, compensating for this machine's thread wake-up latency.
  static void wait_until(Time end);
  // The bytes that this process has read from real devices since the previous call.
  static uint64_t take_read_bytes();

  explicit EmulatedDisk(const Limits& limits) : limits_(limits) {}

  void write_cached(FileKey file, uint64_t position, uint64_t length);
  // `read`, `write_direct`, `write_back` and `sync` return the time at which the emulated call would end.
  Time read(uint64_t length, Time began);
  Time write_direct(FileKey file, uint64_t length, Time began, Clock::duration real_time = {});
  Time write_back(FileKey file, uint64_t position, uint64_t length, Time now);
  Time sync(FileKey file, Time now, uint64_t from = 0, uint64_t to = UINT64_MAX);
  Totals totals();

 private:
  struct Range {
    uint64_t from;
    uint64_t to;
  };
  struct File {
    std::vector<Range> dirty;  // few, since files are written sequentially; only a sync of a range leaves a gap
    bool is_direct = false;
    Time written_at;
    Clock::duration real_write_time{};
  };

  Time transfer(uint64_t bytes, Time now);
  bool clean(File& file, Range range, Time now);

  static inline std::atomic<EmulatedDisk*> installed_{nullptr};

  std::mutex mutex_;
  Limits limits_;
  Totals totals_;
  Time operations_free_at_;
  Time bytes_free_at_;
  // Files with unsynced writes. An fsync that leaves none removes the file's entry.
  std::unordered_map<FileKey, File> files_;
};

}  // namespace varve
