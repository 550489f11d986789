// A native error that becomes a VarveError: one of its codes, and a message that says what happened and where.
#pragma once

#include <string>

namespace varve {

enum class FailureCode {
  closed,
  directory_locked,
  disk_failed,
  disk_full,
  invalid_argument,
  invariant_broken,
};

struct Failure {
  FailureCode code;
  std::string message;
  int error_number = 0;  // for DISK_FULL: which resource is short
};

const char* failure_code_name(FailureCode code);

// A system call that failed: DISK_FULL for a lack of space or of file descriptors, else DISK_FAILED.
Failure system_failure(const char* syscall, const std::string& path, int error_number);
// The failure of a write or sync, which is final whatever the reason.
Failure final_failure(const char* syscall, const std::string& path, int error_number);

}  // namespace varve
