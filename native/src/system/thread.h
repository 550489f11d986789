// A thread that reports a failure to start, as at a container's process limit. std::thread would throw and end the process.
#pragma once

#include <pthread.h>

#include <functional>
#include <memory>
#include <utility>

namespace varve {

class Thread {
 public:
  Thread() = default;
  Thread(const Thread&) = delete;
  Thread& operator=(const Thread&) = delete;

  // Returns 0, or an errno value if the thread could not start.
  int start(std::function<void()> body) {
    using Body = std::function<void()>;
    auto held = std::make_unique<Body>(std::move(body));
    const auto run = [](void* data) -> void* {
      const std::unique_ptr<Body> own(static_cast<Body*>(data));
      (*own)();
      return nullptr;
    };
    const int error = pthread_create(&thread_, nullptr, run, held.get());
    if (error != 0) return error;
    (void)held.release();
    joinable_ = true;
    return 0;
  }
  bool joinable() const { return joinable_; }
  void join() {
    pthread_join(thread_, nullptr);
    joinable_ = false;
  }

 private:
  pthread_t thread_{};
  bool joinable_ = false;
};

}  // namespace varve
