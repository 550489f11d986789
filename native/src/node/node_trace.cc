// JavaScript bindings of file call traces (src/disk/trace.ts).
#include <utility>

#include "node/node_store.h"

namespace varve {
namespace {

Trace* trace_argument(Call& call) {
  auto* handle = call.handle<TraceHandle>("trace");
  return handle == nullptr ? nullptr : handle->trace.get();
}

// makeTrace() → trace
Napi::Value make_trace(Call& call) { return call.external(new TraceHandle); }

// traceAsk(trace, kind, path) → the fault to inject: 0 for none, an errno, or −1 for a short write
Napi::Value ask(Call& call) {
  Trace* trace = trace_argument(call);
  const TraceKind kind = call.enumerator("kind", TraceKind::note);
  const std::string path = call.string("path");
  if (call.failed()) return {};
  return call.result(trace->ask(kind, path));
}

// traceRecord(trace, kind, path, text, directory, sync, error, position, length, bytes | undefined) → number of the sync
Napi::Value record(Call& call) {
  Trace* trace = trace_argument(call);
  TraceEvent event;
  event.kind = call.enumerator("kind", TraceKind::note);
  event.path = call.string("path");
  event.text = call.string("text");
  event.directory = call.u32("directory") != 0;
  event.sync = call.u32("sync");
  event.error = static_cast<int>(call.u32("error"));
  event.position = call.natural("position");
  event.length = call.natural("length");
  if (!call.next_is_undefined()) {
    const auto bytes = call.bytes("bytes");
    event.bytes.assign(bytes.begin(), bytes.end());
  }
  if (call.failed()) return {};
  return call.result(trace->record(std::move(event)));
}

// traceNote(trace, text)
Napi::Value note(Call& call) {
  Trace* trace = trace_argument(call);
  std::string text = call.string("text");
  if (!call.failed()) trace->note(std::move(text));
  return {};
}

Napi::Value to_object(Napi::Env env, const TraceEvent& event) {
  const auto object = Napi::Object::New(env);
  object.Set("kind", static_cast<int>(event.kind));
  object.Set("path", event.path);
  object.Set("text", event.text);
  object.Set("directory", event.directory ? 1 : 0);
  object.Set("asked", event.asked ? 1 : 0);
  object.Set("file", event.file);
  object.Set("sync", event.sync);
  object.Set("error", event.error);
  object.Set("position", event.position);
  object.Set("length", event.length);
  if (!event.bytes.empty()) object.Set("bytes", Napi::Buffer<uint8_t>::Copy(env, event.bytes.data(), event.bytes.size()));
  return object;
}

// traceTake(trace) → the events recorded since the previous call
Napi::Value take(Call& call) {
  Trace* trace = trace_argument(call);
  if (call.failed()) return {};
  const std::vector<TraceEvent> events = trace->take();
  const auto result = Napi::Array::New(call.env, events.size());
  for (uint32_t i = 0; i < events.size(); i++) {
    const Napi::HandleScope scope(call.env);
    result.Set(i, to_object(call.env, events[i]));
  }
  return result;
}

// traceSetFault(trace, error, call, repeat, kinds, path): an `error` of −1 injects a short write; a `call` of 0 clears the fault
Napi::Value set_fault(Call& call) {
  Trace* trace = trace_argument(call);
  TraceFault fault;
  fault.error = static_cast<int>(call.integer("error"));
  fault.call = call.natural("call");
  fault.repeat = call.u32("repeat") != 0;
  fault.kinds = call.u32("kinds");
  fault.path = call.string("path");
  if (!call.failed()) trace->set_fault(std::move(fault));
  return {};
}

// traceCounts(trace) → [calls that were eligible for a fault, calls that got one]
Napi::Value counts(Call& call) {
  Trace* trace = trace_argument(call);
  if (call.failed()) return {};
  const auto result = Napi::Array::New(call.env, 2);
  result.Set(0u, trace->calls());
  result.Set(1u, trace->injected());
  return result;
}

}  // namespace

void export_trace(Napi::Object exports) {
  export_functions(exports, {
      {"makeTrace", make_trace},
      {"traceAsk", ask},
      {"traceRecord", record},
      {"traceNote", note},
      {"traceTake", take},
      {"traceSetFault", set_fault},
      {"traceCounts", counts},
  });
}

}  // namespace varve
