// Validates the uncompressed records of a producer's batch (layout: src/record/record-visitor.ts). The bytes are untrusted.
//
// It accepts only what both Varve's decoder and Kafka's Java consumer can read: exactly `count` records that fill the
// bytes, offset deltas 0, 1, 2, …, lengths in at most five bytes, and timestamps that are exact in a double.
#pragma once

#include <cstdint>
#include <optional>
#include <span>

namespace varve {

// Returns the largest timestamp, at least −1, or nullopt if a record is malformed or lacks a key that `needs_keys` requires.
// The magnitude of `base_timestamp` must be below 2^53.
std::optional<int64_t> walk_records(std::span<const uint8_t> records, uint32_t count, int64_t base_timestamp,
                                    bool needs_keys);

}  // namespace varve
