// State shared across a store: its optional trace, and its first fatal failure. After a failed write or sync it is unknown
// which bytes reached the disk, and a retry would report success for pages that the kernel has dropped. So the store accepts
// nothing more, and retries no sync, until the data directory is reopened.
#pragma once

#include <atomic>
#include <functional>
#include <memory>
#include <mutex>
#include <utility>

#include "system/failure.h"
#include "system/trace.h"

namespace varve {

class Health {
 public:
  explicit Health(std::shared_ptr<Trace> trace = nullptr) : trace_(std::move(trace)) {}

  // The store's trace; null unless the store was opened with one.
  Trace* trace() const { return kTraceable ? trace_.get() : nullptr; }

  bool failed() const { return failed_.load(std::memory_order_acquire); }

  // True unless the store has failed. Each thread must call this before a sync; the test trace checks that it does.
  bool may_sync() const {
    const bool may = !failed();
    if (trace() != nullptr) trace()->asked_to_sync(may);
    return may;
  }

  // Records a failure. Only the first one is kept.
  void fail(const Failure& failure) {
    const std::lock_guard lock(mutex_);
    if (failed_.load(std::memory_order_relaxed)) return;
    failure_ = failure;
    failed_.store(true, std::memory_order_release);
    if (trace() != nullptr) trace()->latched(failure.message);
    if (on_failure_) on_failure_();
  }

  // Registers a callback for the first failure. It runs on the failing thread under a lock, so it may only signal. Null removes it.
  void listen(std::function<void()> heard) {
    const std::lock_guard lock(mutex_);
    on_failure_ = std::move(heard);
  }

  // The first failure. Call this only after `failed()` has returned true.
  Failure failure() const {
    const std::lock_guard lock(mutex_);
    return failure_;
  }

 private:
  const std::shared_ptr<Trace> trace_;
  std::atomic<bool> failed_{false};
  mutable std::mutex mutex_;
  std::function<void()> on_failure_;
  Failure failure_{FailureCode::disk_failed, ""};
};

}  // namespace varve
