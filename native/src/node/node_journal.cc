// JavaScript bindings of the journal.
#include <algorithm>
#include <utility>

#include "journal/journal.h"
#include "node/node_segment.h"
#include "node/node_store.h"

namespace varve {
namespace {

// This limit keeps the arithmetic on times and file sizes far from overflow.
constexpr uint64_t kMaxMilliseconds = uint64_t{1} << 31;
constexpr uint64_t kMaxFileBytes = uint64_t{1} << 40;
constexpr uint64_t kMaxGroupBytes = uint64_t{1} << 30;

Identity identity_argument(Call& call, const char* name) {
  Identity identity{};
  const auto bytes = call.bytes(name);
  if (bytes.size() != identity.size()) call.invalid(std::string(name) + " must be 16 bytes long");
  if (!call.failed()) std::ranges::copy(bytes, identity.begin());
  return identity;
}

// Reads a direct-flush threshold; −1 means that the flush policy decides.
uint64_t threshold_argument(Call& call, const char* name) {
  const int64_t bytes = call.integer(name, -1);
  return bytes < 0 ? DirectFlush::kMeasured : static_cast<uint64_t>(bytes);
}

// openJournal(store, directory, directoryId, firstFileNumber, startLsn, previousChecksum, fileBytes, maxGroupBytes,
//             asyncMaxMs, asyncMaxBytes, directFlushBytes, relaxedDirectFlushBytes, directMarkMaxMs, spareFiles, progress
//             [, minFileBytes])
Napi::Value open_journal(Call& call) {
  auto* handle = call.handle<StoreHandle>("store");
  JournalConfig config;
  config.directory = call.string("path");
  config.directory_id = identity_argument(call, "directoryId");
  config.first_file_number = call.natural("firstFileNumber");
  config.start_lsn = call.natural("startLsn");
  config.previous_checksum = call.u32("previousChecksum");
  config.file_bytes = call.natural("fileBytes") / kJournalBlockBytes * kJournalBlockBytes;
  config.max_group_bytes = std::min(call.natural("maxGroupBytes"), kMaxGroupBytes);
  config.async_max_ms = std::min(call.natural("asyncMaxMs"), kMaxMilliseconds);
  config.async_max_bytes = call.natural("asyncMaxBytes");
  config.direct_flush_bytes = threshold_argument(call, "directFlushBytes");
  config.relaxed_direct_flush_bytes = threshold_argument(call, "relaxedDirectFlushBytes");
  config.direct_mark_max_ms = std::min(call.natural("directMarkMaxMs"), kMaxMilliseconds);
  config.spare_files = call.strings("spareFiles");
  const Napi::Function progress = call.function("progress");
  config.min_file_bytes = config.file_bytes;
  if (!call.next_is_undefined()) config.min_file_bytes = call.natural("minFileBytes") / kJournalBlockBytes * kJournalBlockBytes;
  if (call.failed()) return {};
  if (std::min(config.file_bytes, config.min_file_bytes) < 2 * kJournalBlockBytes || config.file_bytes > kMaxFileBytes) {
    return call.invalid("fileBytes must be from 8192 to 2^40");
  }
  if (auto failure = handle->store->open_journal(std::move(config), progress)) return call.fail(*failure);
  return {};
}

// Wraps a binding whose first argument is a store with an open journal.
template <Napi::Value (*function)(Call&, Store&, Journal&)>
Napi::Value with_journal(Call& call) {
  auto* handle = call.handle<StoreHandle>("store");
  if (call.failed()) return {};
  Journal* journal = handle->store->journal();
  if (journal == nullptr) return call.fail({FailureCode::closed, "the journal is closed"});
  return function(call, *handle->store, *journal);
}

// registerLog(store, topicId, partition, awaitsMarks: 0 | 1) → number
Napi::Value register_log(Call& call, Store&, Journal& journal) {
  LogIdentity identity;
  identity.topic_id = identity_argument(call, "topicId");
  identity.partition = call.u32("partition");
  identity.awaits_marks = call.integer("awaitsMarks", 0, 1) == 1;
  if (call.failed()) return {};
  return call.result(journal.register_log(identity));
}

int32_t epoch_argument(Call& call) { return static_cast<int32_t>(call.integer("epoch", INT32_MIN, INT32_MAX)); }

uint32_t log_argument(Call& call, const Journal& journal) {
  const uint32_t log = call.u32("log");
  if (log >= journal.log_count()) call.invalid("log must be a number that registerLog returned");
  return log;
}

Napi::Value submit(Call& call, Store& store, Journal& journal, PendingRecord&& record) {
  const FlushMode mode = record.mode;
  uint64_t ticket = 0;
  if (auto failure = journal.submit(std::move(record), ticket)) return call.fail(*failure);
  if (mode != FlushMode::none) store.await_ticket(ticket);
  return call.result(ticket);
}

// journalAppendStored(store, log, segment, segmentBaseOffset, position, length, lastOffset, epoch, generation, hwFloor,
//                     mode) → ticket
Napi::Value append_stored(Call& call, Store& store, Journal& journal) {
  PendingRecord record;
  record.log = log_argument(call, journal);
  auto* segment = open_segment_argument(call);
  record.segment_base_offset = call.natural("segmentBaseOffset");
  record.position = call.natural("position");
  record.length = call.natural("length");
  record.last_offset = call.integer("lastOffset");
  record.epoch = epoch_argument(call);
  record.generation = call.natural("generation");
  record.hw_floor = call.integer("hwFloor");
  record.mode = call.enumerator("mode", FlushMode::none);
  if (call.failed()) return {};
  if (record.length == 0 || record.length > Journal::kMaxRecordBytes ||
      record.position + record.length > segment->segment->size()) {
    return call.invalid("appendStored: the bytes are not stored in the segment");
  }
  record.segment = SegmentRef(segment->segment);
  return submit(call, store, journal, std::move(record));
}

// journalAppend(store, log, type, generation, epoch, payload, mode[, hwFloor]) → ticket
Napi::Value append_opaque(Call& call, Store& store, Journal& journal) {
  PendingRecord record;
  record.log = log_argument(call, journal);
  const uint32_t type = call.u32("type");
  record.generation = call.natural("generation");
  record.epoch = epoch_argument(call);
  const auto payload = call.bytes("payload");
  record.mode = call.enumerator("mode", FlushMode::none);
  if (!call.next_is_undefined()) record.hw_floor = call.integer("hwFloor");
  if (call.failed()) return {};
  if (type <= kStoredRecordType || type > UINT16_MAX) return call.invalid("type must be from 2 to 65535");
  if (payload.size() > Journal::kMaxRecordBytes) return call.invalid("payload must be at most 2 GiB long");
  record.type = static_cast<uint16_t>(type);
  record.length = payload.size();
  record.payload = std::make_unique<uint8_t[]>(payload.size());
  std::copy_n(payload.data(), payload.size(), record.payload.get());
  return submit(call, store, journal, std::move(record));
}

// journalFlush(store) → the last ticket that the flush covers
Napi::Value flush(Call& call, Store& store, Journal& journal) {
  const uint64_t ticket = journal.request_flush();
  store.await_ticket(ticket);
  return call.result(ticket);
}

// journalPlug(store, isPlugged: 0 | 1)
Napi::Value plug(Call& call, Store&, Journal& journal) {
  if (call.integer("isPlugged", 0, 1) == 1) {
    journal.plug();
  } else {
    journal.unplug();
  }
  return {};
}

// journalRecycle(store, fileNumber)
Napi::Value recycle(Call& call, Store&, Journal& journal) {
  const uint64_t number = call.natural("fileNumber");
  if (call.failed()) return {};
  if (number >= journal.current_file_number()) return call.invalid("recycle: the file must precede the active one");
  journal.recycle(number);
  return {};
}

// journalResize(store, fileBytes)
Napi::Value resize(Call& call, Store&, Journal& journal) {
  const uint64_t bytes = call.natural("fileBytes");
  if (!call.failed()) journal.resize(bytes);
  return {};
}

// journalTrim(store, leavesFile)
Napi::Value trim(Call& call, Store&, Journal& journal) {
  const bool leaves_file = call.u32("leavesFile") != 0;
  if (!call.failed()) journal.request_trim(leaves_file);
  return {};
}

// journalTakeSpares(store, keptSpares) → the names of the other spare files
Napi::Value take_spares(Call& call, Store&, Journal& journal) {
  const uint32_t kept = call.u32("keptSpares");
  if (call.failed()) return {};
  const std::vector<std::string> names = journal.take_spares(kept);
  const auto result = Napi::Array::New(call.env, names.size());
  for (uint32_t i = 0; i < names.size(); i++) result.Set(i, names[i]);
  return result;
}

Napi::Value retry(Call&, Store&, Journal& journal) {
  journal.retry();
  return {};
}

Napi::Value current_file_number(Call& call, Store&, Journal& journal) {
  return call.result(journal.current_file_number());
}

// journalStats(store) → JournalStats
Napi::Value stats(Call& call, Store&, Journal& journal) {
  const JournalCounters counters = journal.counters();
  const auto& counts = counters.sync_latency_buckets;
  const auto buckets = Napi::Array::New(call.env, counts.size());
  for (uint32_t i = 0; i < counts.size(); i++) buckets.Set(i, counts[i]);
  const auto result = Napi::Object::New(call.env);
  result.Set("syncs", counters.syncs);
  result.Set("directSyncs", counters.direct_syncs);
  result.Set("directFlushes", counters.direct_flushes);
  result.Set("directBytes", counters.direct_bytes);
  result.Set("records", counters.records);
  result.Set("payloadBytes", counters.payload_bytes);
  result.Set("writtenBytes", counters.written_bytes);
  result.Set("pendingBytes", counters.pending_bytes);
  result.Set("fileRolls", counters.file_rolls);
  result.Set("durableLsn", counters.durable_lsn);
  result.Set("syncMsTotal", counters.sync_ms_total);
  result.Set("writeMsTotal", counters.write_ms_total);
  result.Set("syncLatencyBuckets", buckets);
  return result;
}

// journalStopWaiting(store): makes a full disk fail the journal instead of stalling it
Napi::Value stop_waiting(Call&, Store&, Journal& journal) {
  journal.stop_waiting();
  return {};
}

// journalStop(store): writes and syncs pending records, then reports `stopped` through `progress`
Napi::Value stop(Call&, Store& store, Journal&) {
  store.stop_journal();
  return {};
}

}  // namespace

void export_journal(Napi::Object exports) {
  export_functions(exports, {
      {"openJournal", open_journal},
      {"registerLog", with_journal<register_log>},
      {"journalAppendStored", with_journal<append_stored>},
      {"journalAppend", with_journal<append_opaque>},
      {"journalFlush", with_journal<flush>},
      {"journalPlug", with_journal<plug>},
      {"journalRecycle", with_journal<recycle>},
      {"journalResize", with_journal<resize>},
      {"journalTrim", with_journal<trim>},
      {"journalTakeSpares", with_journal<take_spares>},
      {"journalRetry", with_journal<retry>},
      {"journalCurrentFileNumber", with_journal<current_file_number>},
      {"journalStats", with_journal<stats>},
      {"journalStopWaiting", with_journal<stop_waiting>},
      {"journalStop", with_journal<stop>},
  });
}

}  // namespace varve
