// The addon's entry point: called once per environment.
#include "node/node_call.h"

namespace varve {
namespace {

// configure(makeError): (code, message) => VarveError, so that native code throws the library's own error type.
Napi::Value configure(Call& call) {
  const Napi::Function factory = call.function("makeError");
  if (!call.failed()) call.env.GetInstanceData<Napi::FunctionReference>()->Reset(factory, 1);
  return {};
}

Napi::Object initialize(Napi::Env env, Napi::Object exports) {
  env.SetInstanceData(new Napi::FunctionReference);
  export_functions(exports, {{"configure", configure}});
  export_checksum(exports);
  export_store(exports);
  export_segment(exports);
  export_journal(exports);
  export_socket(exports);
  export_trace(exports);
  export_emulation(exports);
  return exports;
}

}  // namespace
}  // namespace varve

NAPI_MODULE_INIT() { return Napi::RegisterModule(env, exports, varve::initialize); }
