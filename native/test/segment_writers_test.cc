// Tests how appends reach the page cache: through the mapping, or by system calls.
#include "segment/mapped_segment.h"

#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <filesystem>
#include <fstream>
#include <vector>

#include <doctest/doctest.h>

#include "system/trace.h"
#include "temporary_directory.h"

using namespace varve;

namespace {

constexpr uint64_t kMiB = uint64_t{1} << 20;

const auto kNoPause = [](std::chrono::nanoseconds) { return true; };

// One segment of a traced store that keeps no descriptor open.
struct Traced {
  explicit Traced(SegmentWriter writer) {
    REQUIRE(trace->attach(directory.path()));
    REQUIRE(!MappedSegment::create(path, 8 * kMiB, context, segment, writer));
    REQUIRE(!segment->view(view));
  }

  // Appends unique bytes, checks them through both mappings, and returns how they were written.
  TraceKind append(size_t length) {
    const std::vector<uint8_t> bytes(length, ++fill_);
    (void)trace->take();
    uint64_t position = 0;
    REQUIRE(!segment->append(bytes.data(), length, position));
    REQUIRE(position + length == segment->size());
    REQUIRE(std::equal(bytes.begin(), bytes.end(), view + position));
    REQUIRE(std::equal(bytes.begin(), bytes.end(), segment->base() + position));
    return trace->take().back().kind;
  }

  void touch_ahead() {
    REQUIRE(segment->request_prepare(kMiB));
    segment->prepare(segment->size());
  }

  // Replaces the file at the segment's path, so that it cannot be reopened.
  void lose_name() {
    std::filesystem::rename(path, directory.file("1.log"));
    std::ofstream(path) << "a stranger";
  }

  const TemporaryDirectory directory;
  const std::string path = directory.file("0.log");
  const std::shared_ptr<Trace> trace = std::make_shared<Trace>();
  const std::shared_ptr<Health> health = std::make_shared<Health>(trace);
  const std::shared_ptr<SegmentContext> context = std::make_shared<SegmentContext>(health, 0);
  SegmentRef segment;
  const uint8_t* view = nullptr;

 private:
  uint8_t fill_ = 0;
};

}  // namespace

TEST_CASE("an empty append by system call does not fail the disk") {
  Traced traced(SegmentWriter::pwrite);
  traced.append(1000);
  uint64_t position = 0;
  const uint8_t byte = 1;
  CHECK(!traced.segment->append(&byte, 0, position));
  CHECK(position == 1000);
  CHECK_FALSE(traced.health->failed());
}

TEST_CASE("a segment that is written by system calls is read through its mappings") {
  Traced traced(SegmentWriter::pwrite);
  for (int i = 0; i < 200; i++) REQUIRE(traced.append(1000) == TraceKind::write);
  CHECK(!traced.segment->sync(traced.segment->size(), kNoPause));
  traced.lose_name();
  uint64_t position = 0;
  const uint8_t byte = 1;
  CHECK(traced.segment->append(&byte, 1, position));
  CHECK_FALSE(traced.health->failed());
  CHECK(traced.segment->size() == 200'000);
  CHECK(std::filesystem::file_size(traced.path) == 10);
}

TEST_CASE("a long append uses pwrite, unless its pages are prefaulted or no descriptor is available") {
  Traced traced(SegmentWriter::cheaper);
  CHECK(traced.append(1000) == TraceKind::store);
  CHECK(traced.append(100'000) == TraceKind::write);
  traced.touch_ahead();
  CHECK(traced.append(100'000) == TraceKind::store);
  CHECK(traced.append(2 * kMiB) == TraceKind::write);
  // Appends as large as the last one gain nothing from prefaulting, so this call does none.
  traced.touch_ahead();
  CHECK(traced.append(100'000) == TraceKind::write);
  CHECK(!traced.segment->sync(traced.segment->size(), kNoPause));
  traced.lose_name();
  CHECK(traced.append(100'000) == TraceKind::store);
  CHECK(std::filesystem::file_size(traced.path) == 10);
}

TEST_CASE("appends that alternate between segments use pwrite from 8 KiB on, without prefaulting") {
  Traced traced(SegmentWriter::cheaper);
  SegmentRef other;
  REQUIRE(!MappedSegment::create(traced.directory.file("9.log"), kMiB, traced.context, other));
  const auto append_in_turn = [&](size_t length) {
    const uint8_t byte = 1;
    uint64_t position = 0;
    REQUIRE(!other->append(&byte, 1, position));
    return traced.append(length);
  };
  CHECK(traced.append(10'000) == TraceKind::store);
  CHECK(append_in_turn(1000) == TraceKind::store);
  CHECK(append_in_turn(10'000) == TraceKind::write);
  traced.touch_ahead();
  CHECK(append_in_turn(10'000) == TraceKind::write);
}

TEST_CASE("after a direct flush, appends use pwrite for a while, to avoid dirtying whole folios") {
  Traced traced(SegmentWriter::cheaper);
  traced.touch_ahead();
  CHECK(traced.append(10'000) == TraceKind::store);
  traced.segment->note_direct_flush(0, 0);
  CHECK(traced.append(10'000) == TraceKind::write);
  traced.touch_ahead();
  for (int i = 1; i < 256; i++) REQUIRE(traced.append(100) == TraceKind::write);
  CHECK(traced.append(100) == TraceKind::store);
}

TEST_CASE("short appends need no system call, except where the kernel may have read ahead in large folios") {
  Traced traced(SegmentWriter::cheaper);
  for (int i = 0; i < 300; i++) REQUIRE(traced.append(1000) == TraceKind::store);
  CHECK(traced.append(5000) == TraceKind::write);
  const auto passes_read_ahead = [&] {
    const uint64_t end = traced.segment->allocated_bytes();
    REQUIRE(traced.segment->size() < end);
    while (traced.segment->size() < end) REQUIRE(traced.append(1000) == TraceKind::write);
    CHECK(traced.append(1000) == TraceKind::store);
  };
  traced.segment->touch(0, 1000, [] { return false; });
  passes_read_ahead();
  // Prefaulting turns read-around on, and a sync ends both.
  traced.touch_ahead();
  CHECK(!traced.segment->sync(traced.segment->size(), kNoPause));
  passes_read_ahead();
}

TEST_CASE("after preallocated space was released, appends use pwrite until they have passed the hole") {
  Traced traced(SegmentWriter::cheaper);
  REQUIRE(traced.append(1000) == TraceKind::store);
  traced.touch_ahead();
  const uint64_t hole_to = traced.segment->allocated_bytes();
  REQUIRE(traced.segment->release_ahead());
  CHECK(!traced.segment->sync(traced.segment->size(), kNoPause));
  while (traced.segment->allocated_bytes() < hole_to) {
    const TraceKind kind = traced.append(1000);
    if (traced.segment->allocated_bytes() < hole_to) REQUIRE(kind == TraceKind::write);
  }
  CHECK(traced.append(1000) == TraceKind::store);
}

TEST_CASE("a slow segment preallocates as much as a fast one, but prefaults few pages") {
  for (const bool is_slow : {true, false}) {
    Traced traced(SegmentWriter::cheaper);
    const auto start = std::chrono::steady_clock::now();
    REQUIRE(traced.segment->request_prepare(4096, start));
    traced.segment->prepare(0);
    traced.append(100'000);
    REQUIRE(traced.segment->request_prepare(4 * kMiB, start + std::chrono::milliseconds(is_slow ? 1000 : 1)));
    traced.segment->prepare(traced.segment->size());
    CHECK(traced.segment->allocated_bytes() >= 4 * kMiB);
    for (int i = 0; i < 5; i++) CHECK(traced.append(100'000) == TraceKind::store);
    CHECK(traced.append(100'000) == (is_slow ? TraceKind::write : TraceKind::store));
  }
}

TEST_CASE("a sync covers the stored bytes, and not the prefaulted pages") {
  Traced traced(SegmentWriter::cheaper);
  traced.append(1000);
  traced.touch_ahead();
  CHECK(!traced.segment->sync(traced.segment->size(), kNoPause));
  const TraceEvent end = traced.trace->take().back();
  CHECK(end.kind == TraceKind::sync_end);
  CHECK(end.length == static_cast<uint64_t>(sysconf(_SC_PAGESIZE)));
}

TEST_CASE("a write that fails is final: nothing is stored, and the store takes nothing more") {
  Traced traced(SegmentWriter::pwrite);
  traced.append(3);
  TraceFault fault;
  fault.error = EIO;
  fault.call = 1;
  fault.kinds = 1u << static_cast<unsigned>(TraceKind::write);
  traced.trace->set_fault(fault);
  uint64_t position = 0;
  const uint8_t byte = 1;
  const auto failure = traced.segment->append(&byte, 1, position);
  REQUIRE(failure);
  CHECK(failure->code == FailureCode::disk_failed);
  CHECK(traced.health->failed());
  CHECK(traced.segment->size() == 3);
  CHECK(traced.segment->append(&byte, 1, position));
  CHECK(traced.segment->sync(3, kNoPause));
}
