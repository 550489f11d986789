#include "system/emulated_disk.h"

#include <doctest/doctest.h>

namespace varve {
namespace {

using namespace std::chrono_literals;

constexpr EmulatedDisk::Time kStart{1h};
constexpr uint64_t kMebibyte = uint64_t{1} << 20;

TEST_CASE("emulated disk: concurrent fsyncs overlap") {
  EmulatedDisk disk({1500us, 3000, 0});
  for (size_t file = 0; file < 10; file++) CHECK((disk.sync(file, kStart) == kStart + 1500us));
}

TEST_CASE("emulated disk: the real time of a direct write is part of the fsync latency") {
  EmulatedDisk disk({1500us, 3000, 0});
  disk.write_direct(1, 4096, kStart, 400us);
  CHECK((disk.sync(1, kStart + 400us) == kStart + 1500us));
}

TEST_CASE("emulated disk: a writer gets the operations per second, plus one burst") {
  EmulatedDisk disk({0us, 1000, 0});
  auto now = kStart;
  for (int i = 0; i < 1010; i++) now = disk.sync(1, disk.write_direct(1, 4096, now));
  CHECK((now == kStart + 1s));
}

TEST_CASE("emulated disk: dirty pages are paid for once, by write-back or by fsync") {
  EmulatedDisk disk({0us, 0, 100 * kMebibyte});
  disk.write_cached(1, 0, 100 * kMebibyte);
  CHECK(disk.totals().bytes == 0);
  CHECK((disk.write_back(1, 0, 51 * kMebibyte, kStart) == kStart + 500ms));
  disk.sync(1, kStart);
  CHECK(disk.totals().bytes == 100 * kMebibyte + 4096);
  CHECK(disk.totals().operations == 401);
}

TEST_CASE("emulated disk: the sync of a range leaves the other pages for later") {
  EmulatedDisk disk({0us, 0, 100 * kMebibyte});
  disk.write_cached(1, 0, 10 * kMebibyte);
  disk.sync(1, kStart, 8 * kMebibyte, 9 * kMebibyte);
  CHECK(disk.totals().bytes == kMebibyte + 4096);
  CHECK(disk.totals().dirty_bytes == 9 * kMebibyte + 4096);
  disk.sync(1, kStart);
  CHECK(disk.totals().dirty_bytes == 0);
  CHECK(disk.totals().bytes == 10 * kMebibyte + 2 * 4096);
}

TEST_CASE("emulated disk: a write waits behind a read, and a read from the page cache waits for nothing") {
  EmulatedDisk disk({0us, 0, 100 * kMebibyte});
  CHECK((disk.read(10 * kMebibyte, kStart) == kStart + 90ms));
  CHECK((disk.read(0, kStart) == kStart));
  CHECK((disk.write_direct(1, kMebibyte, kStart) == kStart + 100ms));
}

}  // namespace
}  // namespace varve
