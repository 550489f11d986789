// Assertions that stay on in release builds. A broken one ends the process: the addon writes through raw pointers and tells callers
// what is durable, so going on could corrupt a log. Recovery treats the end as any other crash.
//
// They check the addon's own logic only. Bad arguments from JavaScript and failed system calls are errors (failure.h).
#pragma once

#include <cstdio>
#include <cstdlib>

namespace varve {

[[noreturn]] inline void fail_assertion(const char* condition, const char* file, int line) {
  std::fprintf(stderr, "varve: assertion failed at %s:%d: %s. This is a bug in Varve; please report it\n", file, line, condition);
  std::abort();
}

}  // namespace varve

#define VARVE_ASSERT(condition) ((condition) ? void(0) : ::varve::fail_assertion(#condition, __FILE__, __LINE__))
