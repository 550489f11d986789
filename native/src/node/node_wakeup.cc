#include "node/node_wakeup.h"

namespace varve {

void Wakeup::call(Napi::Env env, Napi::Function, Wakeup* wakeup, void*) {
  // The function is gone, and only its queue is emptied: by then Node has finalized, that is deleted, the wakeup.
  if (env == nullptr) return;
  // Cleared first: what happens from here on asks for another call.
  wakeup->pending_.store(false, std::memory_order_release);
  // A copy: the handler may release the wakeup, and with it itself.
  if (const auto handler = wakeup->handler_) handler();
}

Wakeup::Wakeup(Napi::Env env, const char* name, std::function<void()> handler)
    : env_(env),
      function_(Function::New(env, name, 0, 1, this, [](Napi::Env, void*, Wakeup* wakeup) { delete wakeup; })),
      handler_(std::move(handler)) {
  function_.Unref(env);
}

}  // namespace varve
