// Runs blocking calls concurrently, on the caller's thread and on helper threads. Each thread wakes two more while calls remain, so
// quick calls use few threads. Helpers start on demand; if one cannot start, the thread that tried to start it does its work.
#pragma once

#include <algorithm>
#include <atomic>
#include <condition_variable>
#include <cstddef>
#include <deque>
#include <functional>
#include <mutex>

#include "system/background.h"

namespace varve {

class Parallel {
 public:
  static constexpr size_t kThreads = 128;  // maximum number of threads, including the caller's

  explicit Parallel(const char* name) {
    for (size_t i = 1; i < kThreads; i++) helpers_.emplace_back(name, Background::Manner::prompt);
  }

  // Calls `work` for each index from 0 to count - 1, and returns when all calls have finished. One caller at a time.
  void for_each(size_t count, const std::function<void(size_t)>& work) {
    Calls calls{count, work};
    drain(calls);
    std::unique_lock lock(mutex_);
    done_.wait(lock, [&] { return calls.finished_helpers == calls.woken_helpers; });
  }

 private:
  struct Calls {
    const size_t count;
    const std::function<void(size_t)>& work;
    std::atomic<size_t> next{0};
    // The helper counts are guarded by the mutex.
    size_t woken_helpers = 0;
    size_t finished_helpers = 0;
  };

  void drain(Calls& calls) {
    size_t i = calls.next++;
    wake_helper(calls);
    wake_helper(calls);
    for (; i < calls.count; i = calls.next++) calls.work(i);
  }

  void wake_helper(Calls& calls) {
    std::unique_lock lock(mutex_);
    if (calls.next >= calls.count || calls.woken_helpers + 1 >= std::min(calls.count, kThreads)) return;
    Background& helper = helpers_[calls.woken_helpers++];
    lock.unlock();
    helper.post([this, &calls] {
      drain(calls);
      const std::lock_guard finishing(mutex_);
      if (++calls.finished_helpers == calls.woken_helpers) done_.notify_one();
    });
  }

  std::mutex mutex_;
  std::condition_variable done_;
  std::deque<Background> helpers_;
};

}  // namespace varve
