// Builds one journal group: merges adjacent records, copies and checksums their headers and payloads, and returns whole blocks
// for one O_DIRECT write. The checksums cover the copy, which is what gets written.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <vector>

#include "journal/journal_format.h"
#include "segment/mapped_segment.h"
#include "system/aligned_buffer.h"
#include "system/failure.h"

namespace varve {

enum class FlushMode : uint8_t { sync, async, none };

struct LogIdentity {
  Identity topic_id{};
  uint32_t partition = 0;
  // If set, this log's directly flushed `sync` batches count as durable only once their durable mark is on disk.
  bool awaits_marks = false;
};

struct PendingRecord {
  uint32_t log = 0;
  uint16_t type = kStoredRecordType;
  FlushMode mode = FlushMode::sync;
  bool is_flushed = false;  // the record is durable in its segment, so the journal gets only a mark
  int32_t epoch = 0;
  uint64_t generation = 0;
  uint64_t segment_base_offset = 0;
  uint64_t position = 0;
  uint64_t length = 0;
  int64_t last_offset = 0;
  int64_t hw_floor = 0;
  uint64_t ticket = 0;
  // Where the record's bytes are; durable marks have none.
  SegmentRef segment;                  // for stored records: the bytes are in this segment's mapping at `position`
  size_t copy_at = kNotCopied;         // for short stored records: the offset of their copy in the journal's buffer
  std::unique_ptr<uint8_t[]> payload;  // the bytes of records that are not stored in a segment

  static constexpr size_t kNotCopied = SIZE_MAX;
};

Failure unreadable_page(const MappedSegment& segment);

struct GroupPlace {
  uint64_t file_number;
  uint64_t lsn;
  uint64_t durable_lsn;
  uint32_t previous_checksum;
  // True for a file's first group, which is written together with the file header.
  bool with_file_header;
};

class JournalGroup {
 public:
  JournalGroup(const Identity& directory_id, uint64_t max_bytes);

  bool empty() const { return records_.empty(); }
  size_t record_count() const { return records_.size(); }
  // The group's length in the file, without a file header.
  uint64_t padded_bytes() const { return padded_to_block(content_bytes_); }

  // Whether the record fits into the group. An empty group accepts any record.
  bool accepts(const PendingRecord& record) const;
  // Merges a stored record into its log's previous one if it continues it in the same segment, epoch and generation, and no other
  // kind of record came between. Replay then has fewer records. `payload` must stay valid until `clear`.
  void add(PendingRecord&& record, const LogIdentity& identity, const uint8_t* payload);

  // Encodes the group. Fails if a source segment had an unreadable page, which may have been replaced by zeros.
  std::optional<Failure> seal(const GroupPlace& place);
  // The encoded group as whole blocks, aligned for O_DIRECT; valid until the next `seal`.
  std::span<uint8_t> bytes() { return {staging_.data(), staged_bytes_}; }
  uint32_t checksum() const { return checksum_; }

  void clear();

 private:
  // One piece of a record's payload. Merging a record whose bytes are not adjacent in memory adds a piece to the chain.
  struct Piece {
    const uint8_t* bytes;
    uint64_t length;
    size_t next;
  };
  struct Member {
    PendingRecord record;
    LogIdentity identity;
    size_t first_piece;
    size_t last_piece;
  };
  // A log's last stored record in this group.
  struct Tail {
    uint64_t group = 0;
    size_t index = 0;
  };

  Member* joinable(const PendingRecord& record);
  void extend(Member& member, const uint8_t* payload, uint64_t length);
  void prefetch(const Member& member) const;
  JournalRecordHeader stage(const Member& member, uint8_t* to) const;
  std::optional<Failure> unreadable() const;

  const Identity directory_id_;
  const uint64_t max_bytes_;
  uint64_t content_bytes_ = sizeof(JournalGroupHeader);
  std::vector<Member> records_;
  std::vector<Piece> pieces_;
  std::vector<Tail> tails_;  // indexed by log number
  uint64_t group_ = 1;
  size_t barrier_ = 0;  // records before this index accept no merges
  AlignedBuffer staging_;
  size_t staged_bytes_ = 0;
  uint32_t checksum_ = 0;
};

}  // namespace varve
