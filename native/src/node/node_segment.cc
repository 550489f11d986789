#include "node/node_segment.h"

#include <algorithm>
#include <utility>

namespace varve {

SegmentHandle* open_segment_argument(Call& call) {
  auto* handle = call.handle<SegmentHandle>("segment");
  if (handle != nullptr && !handle->segment) call.fail({FailureCode::closed, handle->path + " is closed"});
  return handle;
}

namespace {

// Calls `open(context, segment)` and returns a handle of the segment.
template <typename Open>
Napi::Value open_in(Call& call, const StoreHandle* handle, Open open) {
  if (call.failed()) return {};
  if (handle->store->closed()) return call.fail(handle->store->closed_failure());
  SegmentRef segment;
  if (auto failure = open(handle->store->segments(), segment)) return call.fail(*failure);
  return call.external(new SegmentHandle(std::move(segment), handle->store));
}

// createSegment(store, path, reserveBytes, writer) → segment
Napi::Value create_segment(Call& call) {
  auto* handle = call.handle<StoreHandle>("store");
  std::string path = call.string("path");
  const uint64_t reserve_bytes = call.natural("reserveBytes");
  const SegmentWriter writer = call.enumerator("writer", SegmentWriter::cheaper);
  return open_in(call, handle, [&](const auto& context, SegmentRef& segment) {
    return MappedSegment::create(std::move(path), reserve_bytes, context, segment, writer);
  });
}

// openSegment(store, path, reserveBytes, size, writer): writable, trimmed to `size` → segment
Napi::Value open_segment(Call& call) {
  auto* handle = call.handle<StoreHandle>("store");
  std::string path = call.string("path");
  const uint64_t reserve_bytes = call.natural("reserveBytes");
  const uint64_t size = call.natural("size");
  const SegmentWriter writer = call.enumerator("writer", SegmentWriter::cheaper);
  const auto tail = call.natural("keepTail") == 0 ? MappedSegment::Tail::cut : MappedSegment::Tail::keep;
  return open_in(call, handle, [&](const auto& context, SegmentRef& segment) {
    return MappedSegment::open_writable(std::move(path), reserve_bytes, size, context, segment, writer, tail);
  });
}

// openSegmentReadOnly(store, path) → segment
Napi::Value open_segment_read_only(Call& call) {
  auto* handle = call.handle<StoreHandle>("store");
  std::string path = call.string("path");
  return open_in(call, handle, [&](const auto& context, SegmentRef& segment) {
    return MappedSegment::open_read_only(std::move(path), context, segment);
  });
}

// Write-behind is not urgent, so it uses at most a quarter of the disk's time, and none while the journal has a backlog. A
// burst of appends is then written back after it ends, or at the next checkpoint.
void write_behind_if_due(Store& store, const SegmentRef& segment) {
  static constexpr int kPauseRatio = 3;
  const Journal* const journal = store.journal();
  if (journal == nullptr || journal->has_backlog() || !segment->request_write_behind()) return;
  Background& thread = store.writer();
  thread.post([&thread, journal, held = segment] {
    held->write_behind([&thread, journal](std::chrono::nanoseconds took) {
      thread.pause(kPauseRatio * took);
      return !thread.stopping() && !journal->has_backlog();
    });
  });
}

// appendSegment(segment, source, start, end) → position
Napi::Value append_segment(Call& call) {
  auto* handle = open_segment_argument(call);
  const auto source = call.bytes("source");
  const uint64_t start = call.natural("start");
  const uint64_t end = call.natural("end");
  if (call.failed()) return {};
  if (start > end || end > source.size()) return call.invalid("append: [start, end) is out of bounds");
  uint64_t position = 0;
  if (auto failure = handle->segment->append(source.data() + start, end - start, position)) return call.fail(*failure);
  write_behind_if_due(*handle->store, handle->segment);
  return call.result(position);
}

Napi::Value segment_size(Call& call) {
  auto* handle = open_segment_argument(call);
  if (call.failed()) return {};
  return call.result(handle->segment->size());
}

Napi::Value segment_poisoned(Call& call) {
  auto* handle = call.handle<SegmentHandle>("segment");
  if (call.failed()) return {};
  return call.result(handle->mark->load(std::memory_order_acquire));
}

// copySegment(segment, position, target): fills `target` with stored bytes
Napi::Value copy_segment(Call& call) {
  auto* handle = open_segment_argument(call);
  const uint64_t position = call.natural("position");
  const auto target = call.bytes("target");
  if (call.failed()) return {};
  if (position + target.size() > handle->segment->size()) return call.invalid("copy: the range is out of bounds");
  std::copy_n(handle->segment->base() + position, target.size(), target.data());
  return {};
}

// segmentCached(segment, position, length) → boolean
Napi::Value segment_cached(Call& call) {
  auto* handle = open_segment_argument(call);
  const uint64_t position = call.natural("position");
  const uint64_t length = call.natural("length");
  if (call.failed()) return {};
  return call.result(position + length <= handle->segment->size() && handle->segment->is_cached(position, length));
}

// segmentWindow(segment, position, bytes, maxHeld) → an ArrayBuffer over that part of the read-only mapping, or undefined while
// views alone keep `maxHeld` of the store's segments mapped, or null if the runtime forbids external ArrayBuffers, as Electron does.
// Windows may overlap.
Napi::Value segment_window(Call& call) {
  auto* handle = open_segment_argument(call);
  const uint64_t position = call.natural("position");
  const uint64_t bytes = call.natural("bytes");
  const uint64_t max_held = call.natural("maxHeld");
  if (call.failed() || handle->store->segments()->held() >= max_held) return {};
  const uint64_t reserved = handle->segment->reserve_bytes();
  if (position >= reserved || position + bytes > reserved + MappedSegment::kPaddingBytes) {
    return call.invalid("window: the range is out of bounds");
  }
  const uint8_t* base = nullptr;
  if (auto failure = handle->segment->view(base)) return call.fail(*failure);
  auto* held = new ViewRef(handle->segment);
  const auto finalize = [](Napi::Env, void*, ViewRef* view) { delete view; };
  // Node-API has no read-only buffers; page protection prevents writes.
  const auto buffer =
      Napi::ArrayBuffer::New(call.env, const_cast<uint8_t*>(base) + position, static_cast<size_t>(bytes), finalize, held);
  if (buffer.IsEmpty()) {
    delete held;
    if (call.env.IsExceptionPending()) call.env.GetAndClearPendingException();
    return call.env.Null();
  }
  return buffer;
}

// adjustExternalMemory(added, deducted): raises and then lowers V8's count of external memory.
Napi::Value adjust_external_memory(Call& call) {
  // Later versions of V8 abort the process on a single change of more than 32 GiB.
  constexpr uint64_t kStepBytes = uint64_t{16} << 30;
  const uint64_t added = call.natural("added");
  const uint64_t deducted = call.natural("deducted");
  if (call.failed()) return {};
  for (const auto& [sign, bytes] : {std::pair{1, added}, std::pair{-1, deducted}}) {
    for (uint64_t done = 0; done < bytes; done += kStepBytes) {
      const auto step = static_cast<int64_t>(std::min(kStepBytes, bytes - done));
      Napi::MemoryManagement::AdjustExternalMemory(call.env, sign * step);
    }
  }
  return {};
}

// isWritable(bytes) → boolean
Napi::Value is_writable_call(Call& call) {
  const auto bytes = call.bytes("bytes");
  if (call.failed()) return {};
  return call.result(is_writable(bytes.data()));
}

// prepareSegment(segment, bytes)
Napi::Value prepare_segment(Call& call) {
  auto* handle = call.handle<SegmentHandle>("segment");
  const uint64_t bytes = call.natural("bytes");
  if (call.failed() || !handle->segment) return {};
  const SegmentRef& segment = handle->segment;
  if (segment->request_prepare(bytes)) {
    handle->store->prepare([held = segment, from = segment->size()] { held->prepare(from); });
  }
  return {};
}

// markSegmentStandby(segment)
Napi::Value mark_segment_standby(Call& call) {
  auto* handle = call.handle<SegmentHandle>("segment");
  if (!call.failed() && handle->segment) handle->segment->mark_standby();
  return {};
}

// releaseSegmentTail(segment) → promise
Napi::Value release_segment_tail(Call& call) {
  auto* handle = open_segment_argument(call);
  if (call.failed()) return {};
  const SegmentRef& segment = handle->segment;
  segment->end();
  return handle->store->run([held = segment, stored = segment->size()]() -> std::optional<Failure> {
    held->release_tail(stored);
    return std::nullopt;
  });
}

// releaseSegmentTailSync(segment)
Napi::Value release_segment_tail_sync(Call& call) {
  auto* handle = open_segment_argument(call);
  if (call.failed()) return {};
  handle->segment->end();
  handle->segment->release_tail(handle->segment->size());
  return {};
}

// releaseSegmentAhead(segment) → boolean
Napi::Value release_segment_ahead(Call& call) {
  auto* handle = open_segment_argument(call);
  if (call.failed()) return {};
  return Napi::Boolean::New(call.env, handle->segment->release_ahead());
}

// touchSegment(segment, position, length, isExact?) → promise
Napi::Value touch_segment(Call& call) {
  auto* handle = open_segment_argument(call);
  const uint64_t position = call.natural("position");
  const uint64_t length = call.natural("length");
  const bool is_exact = !call.next_is_undefined() && call.integer("isExact", 0, 1) == 1;
  if (call.failed()) return {};
  const uint8_t* base = nullptr;
  if (auto failure = handle->segment->view(base)) return call.fail(*failure);
  Store& store = *handle->store;
  return store.run_read([&store, held = handle->segment, position, length, is_exact]() -> std::optional<Failure> {
    const auto stop = [&store] { return store.ends_reads(); };
    if (is_exact) {
      held->touch_exactly(position, length, stop);
    } else {
      held->touch(position, length, stop);
    }
    return std::nullopt;
  });
}

// syncSegment(segment, isUrgent?) → promise
Napi::Value sync_segment(Call& call) {
  auto* handle = open_segment_argument(call);
  const bool is_urgent = !call.next_is_undefined() && call.integer("isUrgent", 0, 1) == 1;
  if (call.failed()) return {};
  const SegmentRef& segment = handle->segment;
  if (is_urgent) {
    return handle->store->run_pooled([held = segment, stored = segment->size()] {
      return held->sync(stored, [](std::chrono::nanoseconds) { return true; });
    });
  }
  Background& thread = handle->store->background();
  return handle->store->run([&thread, held = segment, stored = segment->size()] {
    return held->sync(stored, [&thread](std::chrono::nanoseconds took) {
      thread.pause(took);
      return true;
    });
  });
}

// closeSegment(segment): idempotent
Napi::Value close_segment(Call& call) {
  auto* handle = call.handle<SegmentHandle>("segment");
  if (call.failed()) return {};
  handle->close();
  return {};
}

// segmentStats(store) → SegmentStats
Napi::Value segment_stats(Call& call) {
  auto* handle = call.handle<StoreHandle>("store");
  if (call.failed()) return {};
  const SegmentStats stats = handle->store->segments()->stats();
  const auto result = Napi::Object::New(call.env);
  result.Set("mappedSegments", stats.mapped_segments);
  result.Set("mappedBytes", stats.mapped_bytes);
  result.Set("openFiles", stats.open_files);
  result.Set("heldMappings", stats.held_mappings);
  result.Set("pinnedDeletedBytes", stats.pinned_deleted_bytes);
  return result;
}

// segmentFileRenamed(store, from, to)
Napi::Value segment_file_renamed(Call& call) {
  auto* handle = call.handle<StoreHandle>("store");
  const std::string from = call.string("from");
  const std::string to = call.string("to");
  if (!call.failed()) handle->store->segments()->file_renamed(from, to);
  return {};
}

// segmentFileRemoved(store, path)
Napi::Value segment_file_removed(Call& call) {
  auto* handle = call.handle<StoreHandle>("store");
  const std::string path = call.string("path");
  if (!call.failed()) handle->store->segments()->file_removed(path);
  return {};
}

}  // namespace

void export_segment(Napi::Object exports) {
  export_functions(exports, {
      {"createSegment", create_segment},
      {"openSegment", open_segment},
      {"openSegmentReadOnly", open_segment_read_only},
      {"appendSegment", append_segment},
      {"segmentSize", segment_size},
      {"segmentPoisoned", segment_poisoned},
      {"copySegment", copy_segment},
      {"segmentCached", segment_cached},
      {"segmentWindow", segment_window},
      {"adjustExternalMemory", adjust_external_memory},
      {"isWritable", is_writable_call},
      {"prepareSegment", prepare_segment},
      {"markSegmentStandby", mark_segment_standby},
      {"releaseSegmentTail", release_segment_tail},
      {"releaseSegmentAhead", release_segment_ahead},
      {"releaseSegmentTailSync", release_segment_tail_sync},
      {"touchSegment", touch_segment},
      {"syncSegment", sync_segment},
      {"closeSegment", close_segment},
      {"segmentStats", segment_stats},
      {"segmentFileRenamed", segment_file_renamed},
      {"segmentFileRemoved", segment_file_removed},
  });
}

}  // namespace varve
