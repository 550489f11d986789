// Keeps the process alive when a page of a mapped file can't be read (an I/O error, or the file was shortened): zeros are
// mapped over the page and the mapping's error flag is set, so that the reader can fail instead.
//
// The handler is process-wide, runs on the faulting thread, and uses only mmap(2) and tables of atomics that are never freed.
// It searches all ranges linearly, since such faults are rare; `watch` takes constant time. Faults outside the watched ranges
// go to the previous handler.
#pragma once

#include <atomic>
#include <cstddef>

namespace varve::sigbus_guard {

constexpr size_t kMaxRanges = size_t{1} << 18;

// Watches [base, base + bytes), which must stay mapped while watched. The flag `mark` is set before any reader can see zeros
// in place of data. Returns a slot, or −1 if all slots are in use.
int watch(void* base, size_t bytes, bool writable, std::atomic<bool>* mark);
void unwatch(int slot);

}  // namespace varve::sigbus_guard
