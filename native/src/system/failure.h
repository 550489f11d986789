// A native error that becomes a VarveError: an error code, and a message that says what happened and where.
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

// Describes a failed system call: DISK_FULL for a lack of space or file descriptors, otherwise DISK_FAILED.
Failure system_failure(const char* syscall, const std::string& path, int error_number);
// Describes a failed write or sync, which permanently fails the store whatever the errno.
Failure final_failure(const char* syscall, const std::string& path, int error_number);

}  // namespace varve
