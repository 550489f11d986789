#include "journal/flush_policy.h"

#include <doctest/doctest.h>

#include <utility>

using namespace varve;

namespace {

struct Device {
  double fsync_ms;
  double kib_per_ms;
  double segment_ms;
};
constexpr Device kNvme{0.1, 1000, 0.02};
constexpr Device kVolume{1.5, 125, 0.7};
constexpr Device kSlowFsync{10, 1000, 0.02};

class Writer {
 public:
  explicit Writer(Device first) : device(first) { journal(4); }

  // Simulates back-to-back commits for `ms`. Returns the fraction of their bytes that was flushed directly.
  double run(double ms, uint32_t logs, uint32_t kib) {
    double all = 0;
    double direct = 0;
    for (const double end = now_ms_ + ms; now_ms_ < end; all += logs) {
      std::vector<LogShare> shares(logs, {0, kib << 10});
      policy_.choose(shares, true, now_ms_);
      const auto count = static_cast<uint32_t>(shares.size());
      if (std::exchange(was_direct_, count > 0) != (count > 0)) switches++;
      if (count > 0) {
        const double took_ms = device.fsync_ms + count * (device.segment_ms + kib / device.kib_per_ms);
        policy_.on_direct_flush(count * kib << 10, count, took_ms);
        now_ms_ += took_ms;
      }
      journal(4 + (logs - count) * kib);
      direct += count;
    }
    return direct / all;
  }

  Device device;
  int switches = 0;

 private:
  void journal(uint32_t kib) {
    const double took_ms = device.fsync_ms + kib / device.kib_per_ms;
    policy_.on_journal_sync(kib << 10, took_ms);
    now_ms_ += took_ms;
  }

  FlushPolicy policy_;
  double now_ms_ = 0;
  bool was_direct_ = false;
};

double settled_part(Device device, uint32_t logs, uint32_t kib) {
  Writer writer(device);
  writer.run(3000, logs, kib);
  return writer.run(10'000, logs, kib);
}

}  // namespace

TEST_CASE("the policy settles on the way that takes less of the device's time") {
  CHECK(settled_part(kNvme, 1, 250) < 0.05);
  CHECK(settled_part(kNvme, 1, 512) > 0.95);
  CHECK(settled_part(kNvme, 100, 48) < 0.05);
  CHECK(settled_part(kNvme, 100, 512) > 0.95);
  CHECK(settled_part(kVolume, 1, 128) < 0.05);
  CHECK(settled_part(kVolume, 1, 1024) > 0.95);
  CHECK(settled_part(kVolume, 100, 32) < 0.05);
  CHECK(settled_part(kVolume, 100, 256) > 0.95);
  CHECK(settled_part(kSlowFsync, 12, 256) < 0.05);
}

TEST_CASE("direct flush also begins when each run takes seconds") {
  CHECK(Writer({1.5, 1, 0.7}).run(200'000, 1, 4096) > 0.8);
}

TEST_CASE("a single stall and its backlog do not start direct flush") {
  Writer writer(kNvme);
  writer.run(100, 1, 64);
  writer.device.fsync_ms = 500;
  writer.run(1, 1, 64);
  writer.device = kNvme;
  writer.run(1, 1, 16'384);
  writer.run(1000, 1, 64);
  CHECK(writer.switches == 0);
}

TEST_CASE("direct flush ends when the limit changes from bytes to operations") {
  Writer writer({1.5, 125, 0.02});
  CHECK(writer.run(3000, 12, 256) > 0.9);
  writer.device = {1.5, 2000, 1};
  writer.run(60'000, 12, 256);
  CHECK(writer.run(3000, 12, 256) == 0);
}
