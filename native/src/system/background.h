// A thread for slow work off the event loop. A store has one per kind of job, so that long jobs never delay short ones. A thread
// runs its jobs one at a time, in order. libuv's pool is avoided, since the application's DNS lookups and file reads can fill it.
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
  // Queues a job, starting the thread if necessary. If it cannot start, the caller runs the job. After `stop`, jobs are dropped.
  void post(Job job);
  // Whether the thread is stopping. Long jobs poll this between chunks.
  bool stopping() const { return stopping_.load(std::memory_order_relaxed); }
  // Sleeps between the writes of a long job, to leave disk time to others. Returns early if the thread is stopping.
  void pause(std::chrono::nanoseconds time);
  void request_stop();
  // Asks the running job to stop, drops the queued ones, and joins the thread. Idempotent.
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
