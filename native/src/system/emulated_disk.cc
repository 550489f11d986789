#include "system/emulated_disk.h"

#include <sys/resource.h>

#include <algorithm>
#include <thread>
#include <utility>

namespace varve {
namespace {

constexpr uint64_t kPageBytes = 4096;
constexpr uint64_t kOperationBytes = uint64_t{256} << 10;
// The limits are token buckets that hold at most this much idle time as credit.
constexpr std::chrono::milliseconds kBurst{10};
constexpr int kWakeUpStepUs = 2;
constexpr int kWakeUpUsMax = 250;

uint64_t bytes_in_pages(uint64_t from, uint64_t to) { return ((to + kPageBytes - 1) / kPageBytes - from / kPageBytes) * kPageBytes; }

void spend(EmulatedDisk::Time& free_at, uint64_t amount, uint64_t per_second, EmulatedDisk::Time now) {
  if (per_second == 0) return;
  const std::chrono::duration<double> cost(static_cast<double>(amount) / static_cast<double>(per_second));
  free_at = std::max(free_at, now - kBurst) + std::chrono::round<std::chrono::nanoseconds>(cost);
}

}  // namespace

void EmulatedDisk::install(const Limits& limits) {
  // The emulated disk is never destroyed, since a store's threads may outlive static destructors.
  static EmulatedDisk* const disk = new EmulatedDisk(limits);
  const std::lock_guard lock(disk->mutex_);
  disk->limits_ = limits;
  (void)take_read_bytes();
  installed_.store(disk, std::memory_order_release);
}

void EmulatedDisk::wait_until(Time end) {
  // The estimated wake-up latency moves one step towards each observation, which converges on the median. An update lost to another
  // thread does no harm.
  static std::atomic<int> wake_up_us{50};
  const int early_us = wake_up_us.load(std::memory_order_relaxed);
  const Time alarm = end - std::chrono::microseconds(early_us);
  if (alarm <= Clock::now()) return;
  std::this_thread::sleep_until(alarm);
  const int step_us = Clock::now() > end ? kWakeUpStepUs : -kWakeUpStepUs;
  wake_up_us.store(std::clamp(early_us + step_us, 0, kWakeUpUsMax), std::memory_order_relaxed);
}

uint64_t EmulatedDisk::take_read_bytes() {
  static std::mutex mutex;
  static long blocks = 0;
  const std::lock_guard lock(mutex);
  rusage usage{};
  if (::getrusage(RUSAGE_SELF, &usage) != 0) return 0;
  return static_cast<uint64_t>(usage.ru_inblock - std::exchange(blocks, usage.ru_inblock)) * 512;
}

EmulatedDisk::Time EmulatedDisk::read(uint64_t length, Time began) {
  const std::lock_guard lock(mutex_);
  totals_.read_bytes += length;
  return length == 0 ? began : transfer(length, began);
}

void EmulatedDisk::write_cached(FileKey key, uint64_t position, uint64_t length) {
  const std::lock_guard lock(mutex_);
  File& file = files_[key];
  const Range written{position, position + length};
  if (!file.dirty.empty() && written.from <= file.dirty.back().to && written.to >= file.dirty.back().from) {
    file.dirty.back() = {std::min(file.dirty.back().from, written.from), std::max(file.dirty.back().to, written.to)};
  } else {
    file.dirty.push_back(written);
  }
  file.is_direct = false;
}

EmulatedDisk::Time EmulatedDisk::write_direct(FileKey key, uint64_t length, Time began, Clock::duration real_time) {
  const std::lock_guard lock(mutex_);
  const auto [entry, is_new] = files_.try_emplace(key);
  if (is_new) entry->second.is_direct = true;
  entry->second.real_write_time = real_time;
  return entry->second.written_at = transfer(length, began);
}

EmulatedDisk::Time EmulatedDisk::write_back(FileKey key, uint64_t position, uint64_t length, Time now) {
  const std::lock_guard lock(mutex_);
  const auto entry = files_.find(key);
  if (entry == files_.end()) return now;
  if (!clean(entry->second, {position, length == 0 ? UINT64_MAX : position + length}, now)) return now;
  return std::max(now, entry->second.written_at + limits_.sync_latency);
}

EmulatedDisk::Time EmulatedDisk::sync(FileKey key, Time now, uint64_t from, uint64_t to) {
  const std::lock_guard lock(mutex_);
  File& file = files_[key];
  clean(file, {from, to}, now);
  if (!file.is_direct) file.written_at = transfer(kPageBytes, now);
  const Time end = std::max(now - file.real_write_time, file.written_at) + limits_.sync_latency;
  if (file.dirty.empty()) files_.erase(key);
  return end;
}

EmulatedDisk::Totals EmulatedDisk::totals() {
  const std::lock_guard lock(mutex_);
  Totals totals = totals_;
  for (const auto& [key, file] : files_) {
    for (const Range& dirty : file.dirty) totals.dirty_bytes += bytes_in_pages(dirty.from, dirty.to);
    if (!file.is_direct) totals.dirty_bytes += kPageBytes;
  }
  return totals;
}

// Writes the dirty pages of a range. Returns whether there were any.
bool EmulatedDisk::clean(File& file, Range range, Time now) {
  std::vector<Range> left;
  bool has_written = false;
  for (const Range& dirty : file.dirty) {
    const uint64_t from = std::max(dirty.from, range.from);
    const uint64_t to = std::min(dirty.to, range.to);
    if (from >= to) {
      left.push_back(dirty);
      continue;
    }
    file.written_at = transfer(bytes_in_pages(from, to), now);
    has_written = true;
    if (dirty.from < from) left.push_back({dirty.from, from});
    if (to < dirty.to) left.push_back({to, dirty.to});
  }
  file.dirty = std::move(left);
  return has_written;
}

EmulatedDisk::Time EmulatedDisk::transfer(uint64_t bytes, Time now) {
  const uint64_t operations = (bytes + kOperationBytes - 1) / kOperationBytes;
  totals_.operations += operations;
  totals_.bytes += bytes;
  spend(operations_free_at_, operations, limits_.operations_per_second, now);
  spend(bytes_free_at_, bytes, limits_.bytes_per_second, now);
  return std::max({now, operations_free_at_, bytes_free_at_});
}

}  // namespace varve
