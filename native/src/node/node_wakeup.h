// One ThreadSafeFunction per source of events, with at most one call pending however often native threads call `wake`.
// It keeps the process alive only while somebody holds it (`hold`).
#pragma once

#include <napi.h>

#include <atomic>
#include <functional>
#include <utility>

namespace varve {

class Wakeup {
 public:
  // Creates a wakeup whose `handler` runs on the JavaScript thread. The environment owns it: call `release`, never delete.
  static Wakeup* create(Napi::Env env, const char* name, std::function<void()> handler) {
    return new Wakeup(env, name, std::move(handler));
  }

  // Schedules the handler from any thread. The call fails only during environment teardown, when nobody listens any more.
  void wake() {
    if (!pending_.exchange(true, std::memory_order_acq_rel)) function_.NonBlockingCall();
  }

  // Sets whether the wakeup keeps the process alive. Call it only on the JavaScript thread.
  void hold(bool held) {
    if (std::exchange(held_, held) != held) held ? function_.Ref(env_) : function_.Unref(env_);
  }
  // Releases the wakeup. Its handler never runs afterwards, and no native thread may call `wake` any more.
  void release() {
    handler_ = nullptr;
    function_.Release();
  }
  // Replaces `release` during environment teardown, when Node frees the thread-safe function itself.
  void abandon() { handler_ = nullptr; }

 private:
  Wakeup(Napi::Env env, const char* name, std::function<void()> handler);
  // Not inline: under -fsanitize=undefined GCC rejects an inline function as the template argument below.
  static void call(Napi::Env env, Napi::Function, Wakeup* wakeup, void*);
  using Function = Napi::TypedThreadSafeFunction<Wakeup, void, call>;

  const Napi::Env env_;
  const Function function_;
  std::function<void()> handler_;
  std::atomic<bool> pending_{false};
  bool held_ = false;
};

}  // namespace varve
