// A counter on which one thread can sleep until it changes. Unlike a condition variable, it does not take the caller's mutex again on
// waking, which costs glibc a second futex call.
#pragma once

#include <linux/futex.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <chrono>
#include <cstdint>
#include <optional>

namespace varve {

// It orders no memory: what is counted needs a mutex of its own.
class EventCount {
 public:
  uint32_t value() const { return count_.load(std::memory_order_relaxed); }
  // Counts an event, without waking the sleeper.
  void add() { count_.fetch_add(1, std::memory_order_relaxed); }
  void wake() { syscall(SYS_futex, &count_, FUTEX_WAKE_PRIVATE, 1, nullptr, nullptr, 0); }

  // Sleeps until `wake` or the deadline, unless the count is no longer `seen`. It may also return early.
  void wait(uint32_t seen, std::optional<std::chrono::steady_clock::time_point> deadline) {
    timespec timeout{};
    if (deadline) {
      const std::chrono::nanoseconds left = *deadline - std::chrono::steady_clock::now();
      const int64_t nanoseconds = std::max<int64_t>(left.count(), 0);
      timeout = {nanoseconds / 1'000'000'000, nanoseconds % 1'000'000'000};
    }
    syscall(SYS_futex, &count_, FUTEX_WAIT_PRIVATE, seen, deadline ? &timeout : nullptr, nullptr, 0);
  }

 private:
  std::atomic<uint32_t> count_{0};
};

}  // namespace varve
