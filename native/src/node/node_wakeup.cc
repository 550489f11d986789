#include "node/node_wakeup.h"

namespace varve {

void Wakeup::call(Napi::Env env, Napi::Function, Wakeup* wakeup, void*) {
  // A null env means that Node is draining a finalized function's queue, and the wakeup is already deleted.
  if (env == nullptr) return;
  // Clear the flag first, so that any later event schedules another call.
  wakeup->pending_.store(false, std::memory_order_release);
  // Call a copy, since the handler may release the wakeup that owns it.
  if (const auto handler = wakeup->handler_) handler();
}

Wakeup::Wakeup(Napi::Env env, const char* name, std::function<void()> handler)
    : env_(env),
      function_(Function::New(env, name, 0, 1, this, [](Napi::Env, void*, Wakeup* wakeup) { delete wakeup; })),
      handler_(std::move(handler)) {
  function_.Unref(env);
}

}  // namespace varve
