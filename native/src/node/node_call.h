// What the functions that JavaScript calls share: argument checks, errors and handles. The addon is loaded once per
// environment (the main thread and each worker thread), so nothing here is static.
//
// A worker thread can be terminated in the middle of a call. node-addon-api then returns empty values instead of aborting
// (NODE_API_SWALLOW_UNTHROWABLE_EXCEPTIONS in binding.gyp). An empty value may be passed on, but not written to.
#pragma once

#include <napi.h>

#include <cstdint>
#include <span>
#include <string>
#include <vector>

#include "system/failure.h"

namespace varve {

// A native object that JavaScript holds as an external. Checking `kind` turns a wrong handle into an error instead of a crash.
struct Handle {
  enum class Kind : uint32_t { store = 0x56535431, segment = 0x56534731, trace = 0x56545231 };
  explicit Handle(Kind handle_kind) : kind(handle_kind) {}
  virtual ~Handle() = default;
  const Kind kind;
};

// The VarveError for a failure; a plain Error with a `code` until `configure` has been called.
Napi::Value make_error(Napi::Env env, const Failure& failure);

// One call from JavaScript. Each getter reads the next argument. The first invalid one throws INVALID_ARGUMENT; from then
// on `failed` is true and results mean nothing, so check it before using any.
class Call {
 public:
  explicit Call(const Napi::CallbackInfo& info) : env(info.Env()), info_(info) {}

  const Napi::Env env;

  bool failed() const { return failed_; }
  // Throws a JavaScript error unless one was thrown already. Returns the empty value, for `return call.fail(…)`.
  Napi::Value fail(const Failure& failure);
  Napi::Value invalid(std::string message) { return fail({FailureCode::invalid_argument, std::move(message)}); }

  int64_t integer(const char* name, int64_t min = -kMaxSafeInteger, int64_t max = kMaxSafeInteger);
  uint64_t natural(const char* name) { return static_cast<uint64_t>(integer(name, 0)); }
  uint32_t u32(const char* name) { return static_cast<uint32_t>(integer(name, 0, UINT32_MAX)); }
  template <typename Enum>
  Enum enumerator(const char* name, Enum last) {
    return static_cast<Enum>(integer(name, 0, static_cast<int64_t>(last)));
  }
  std::string string(const char* name) { return to_string(next(), name, "a string"); }
  std::vector<std::string> strings(const char* name);
  std::span<uint8_t> bytes(const char* name);
  Napi::Function function(const char* name);
  template <typename T>
  T* handle(const char* name) {
    return static_cast<T*>(handle(name, T::kKind));
  }
  bool next_is_undefined() const { return info_[next_].IsUndefined(); }

  template <typename T>
  Napi::Value result(T value) const {
    return Napi::Value::From(env, value);
  }
  // The returned external owns the handle.
  Napi::Value external(Handle* handle) const;

 private:
  static constexpr int64_t kMaxSafeInteger = (int64_t{1} << 53) - 1;

  Napi::Value next() { return info_[next_++]; }
  bool expect(bool holds, const char* name, const char* expected);
  std::string to_string(Napi::Value value, const char* name, const char* expected);
  Handle* handle(const char* name, Handle::Kind kind);

  const Napi::CallbackInfo& info_;
  size_t next_ = 0;
  bool failed_ = false;
};

struct Export {
  const char* name;
  Napi::Value (*function)(Call&);
};

void export_functions(Napi::Object exports, std::initializer_list<Export> functions);

void export_checksum(Napi::Object exports);
void export_emulation(Napi::Object exports);
void export_journal(Napi::Object exports);
void export_segment(Napi::Object exports);
void export_socket(Napi::Object exports);
void export_store(Napi::Object exports);
void export_trace(Napi::Object exports);

}  // namespace varve
