// What harness/emulation needs of the addon: the emulated disk, and a timer finer than Node.js's millisecond.
#include <sys/time.h>

#include "node/node_call.h"
#include "system/emulated_disk.h"

namespace varve {
namespace {

// emulateDisk(fsyncUs, iops, bytesPerSecond)
Napi::Value emulate_disk(Call& call) {
  const EmulatedDisk::Limits limits{std::chrono::microseconds(call.u32("fsyncUs")), call.natural("iops"),
                                    call.natural("bytesPerSecond")};
  if (!call.failed()) EmulatedDisk::install(limits);
  return {};
}

// emulatedSync(path, writtenBytes) → milliseconds until an fsync through node:fs would end
Napi::Value emulated_sync(Call& call) {
  const auto file = EmulatedDisk::key(call.string("path"));
  const uint64_t bytes = call.natural("writtenBytes");
  EmulatedDisk* const disk = EmulatedDisk::installed();
  if (call.failed() || disk == nullptr) return call.invalid("no disk is emulated");
  if (bytes > 0) disk->write_cached(file, 0, bytes);
  const auto now = EmulatedDisk::Clock::now();
  return call.result(std::chrono::duration<double, std::milli>(disk->sync(file, now) - now).count());
}

// emulatedRead() → milliseconds until a read through node:fs that has just ended would end
Napi::Value emulated_read(Call& call) {
  EmulatedDisk* const disk = EmulatedDisk::installed();
  if (disk == nullptr) return call.invalid("no disk is emulated");
  const auto now = EmulatedDisk::Clock::now();
  return call.result(std::chrono::duration<double, std::milli>(disk->read(EmulatedDisk::take_read_bytes(), now) - now).count());
}

// emulatedTotals() → { operations, bytes, readBytes, dirtyBytes }
Napi::Value emulated_totals(Call& call) {
  EmulatedDisk* const disk = EmulatedDisk::installed();
  if (disk == nullptr) return call.invalid("no disk is emulated");
  const EmulatedDisk::Totals totals = disk->totals();
  const auto result = Napi::Object::New(call.env);
  result.Set("operations", totals.operations);
  result.Set("bytes", totals.bytes);
  result.Set("readBytes", totals.read_bytes);
  result.Set("dirtyBytes", totals.dirty_bytes);
  return result;
}

// setAlarm(microseconds): replaces the pending SIGALRM; 0 cancels it.
Napi::Value set_alarm(Call& call) {
  const int64_t us = call.integer("microseconds", 0);
  const itimerval timer{{0, 0}, {us / 1000000, us % 1000000}};
  if (!call.failed()) ::setitimer(ITIMER_REAL, &timer, nullptr);
  return {};
}

}  // namespace

void export_emulation(Napi::Object exports) {
  export_functions(exports, {{"emulateDisk", emulate_disk},
                             {"emulatedSync", emulated_sync},
                             {"emulatedRead", emulated_read},
                             {"emulatedTotals", emulated_totals},
                             {"setAlarm", set_alarm}});
}

}  // namespace varve
