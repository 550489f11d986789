// A thread for slow work off the event loop. A store has one per kind of job, so that long jobs never delay short ones. Jobs of
// one thread run one at a time, in order. Never libuv's pool, which DNS and file reads of the application can fill up.
#pragma once

#include <atomic>
#include <chrono>
#include <condition_variable>
#include <functional>
#include <mutex>
#include <vector>

#include "system/thread.h"

namespace varve {

class Background {
 public:
  using Job = std::function<void()>;

  enum class Manner {
    patient,  // the thread never preempts a running thread when it wakes
    prompt,   // the thread runs jobs whose result a caller waits for
  };

  // The thread's `name` has at most 15 characters.
  explicit Background(const char* name, Manner manner = Manner::patient) : name_(name), manner_(manner) {}
  ~Background() { stop(); }

  // Starts the thread, and returns 0 or an errno value. Idempotent.
  int start();
  // The thread starts with the first job, at the latest; if it cannot, the job runs here. Jobs posted after `stop` are dropped.
  void post(Job job);
  // Whether the thread is stopping. Long jobs poll this between chunks.
  bool stopping() const { return stopping_.load(std::memory_order_relaxed); }
  // For jobs that write much: leaves the disk to others between two pieces. Returns early when the thread is to stop.
  void pause(std::chrono::nanoseconds time);
  void request_stop();
  // Ends the running job, drops the queued ones, and joins the thread. Idempotent.
  void stop();

 private:
  void run();
  int start_locked();

  const char* const name_;
  const Manner manner_;
  std::mutex mutex_;
  std::condition_variable wake_;
  std::vector<Job> jobs_;
  std::atomic<bool> stopping_{false};
  Thread thread_;
};

}  // namespace varve
