// State shared by the segments of a store: its health, the descriptor pool, and the set of mapped segments.
//
// Views can keep a mapping alive after its segment is closed, or even deleted. The context tracks renames and removals, to report
// the space that this pins.
#pragma once

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <mutex>
#include <string>
#include <unordered_map>
#include <unordered_set>
#include <vector>

#include "segment/open_files.h"
#include "system/background.h"
#include "system/health.h"

namespace varve {

class MappedSegment;

struct SegmentStats {
  uint64_t mapped_segments = 0;  // mapped segments, including those that only views hold
  uint64_t mapped_bytes = 0;     // total file size of the mapped segments
  uint64_t open_files = 0;
  uint64_t held_mappings = 0;         // mappings that only views hold
  uint64_t pinned_deleted_bytes = 0;  // size of removed files that are still mapped
};

class SegmentContext {
 public:
  static constexpr size_t kDefaultMaxOpenFiles = 1024;

  explicit SegmentContext(std::shared_ptr<Health> health, size_t max_open_files = kDefaultMaxOpenFiles)
      : health_(std::move(health)), files_(max_open_files, health_->trace()) {}
  SegmentContext(const SegmentContext&) = delete;
  SegmentContext& operator=(const SegmentContext&) = delete;
  ~SegmentContext();

  Health& health() { return *health_; }
  OpenFiles& files() { return files_; }

  // Records an append, and returns whether the previous one went to another segment. Call it on the appending thread.
  bool note_append(const MappedSegment& segment) {
    const MappedSegment* const before = std::exchange(last_appended_, &segment);
    return before != nullptr && before != &segment;
  }

  // Registers a newly mapped segment. May be called from any thread.
  void mapped(MappedSegment& segment, const std::string& path);
  void grown(uint64_t bytes) { mapped_bytes_.fetch_add(bytes, std::memory_order_relaxed); }
  void shrunk(uint64_t bytes) { mapped_bytes_.fetch_sub(bytes, std::memory_order_relaxed); }
  void left_by_engine() { held_.fetch_add(1, std::memory_order_relaxed); }
  void unmapped(MappedSegment& segment);
  // Unmaps a range of a registered segment. Dropping the last reference to a large removed file can take most of a second, so
  // that never happens on the event loop, which closes segments and finalizes buffers.
  void unmap(MappedSegment& segment, uint8_t* base, uint64_t length);

  // These calls keep the paths of mapped files up to date. `from` may also be a directory that contains mapped files.
  void file_renamed(const std::string& from, const std::string& to);
  void file_removed(const std::string& path);

  // The number of mapped segments, including those that only views hold.
  uint64_t count() const;
  // The number of segments that only views hold.
  uint64_t held() const { return held_.load(std::memory_order_relaxed); }
  SegmentStats stats() const;

 private:
  // A multimap, since a file may be reopened while views hold its old mapping. Sorted, so that a directory's files are adjacent.
  using ByPath = std::multimap<std::string, MappedSegment*>;

  const std::shared_ptr<Health> health_;
  OpenFiles files_;
  const MappedSegment* last_appended_ = nullptr;  // the segment of the last append; only compared, never dereferenced
  std::atomic<uint64_t> mapped_bytes_{0};
  std::atomic<uint64_t> held_{0};

  mutable std::mutex mutex_;
  ByPath by_path_;
  std::unordered_map<MappedSegment*, const std::string*> names_;  // each segment's key in by_path_; null once its file is removed
  std::unordered_set<MappedSegment*> removed_;
  std::vector<std::pair<uint8_t*, uint64_t>> left_mappings_;  // mappings of removed files, to unmap
  Background unmapper_{"varve-unmap"};
};

}  // namespace varve
