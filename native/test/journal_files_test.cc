#include "journal/journal_files.h"

#include <signal.h>
#include <sys/resource.h>

#include <filesystem>
#include <fstream>

#include <doctest/doctest.h>

#include "journal/journal_format.h"
#include "temporary_directory.h"

using namespace varve;

namespace {

constexpr uint64_t kFileBytes = uint64_t{64} << 10;

// Limits the size of this process's files to `bytes` for the lifetime of the object.
class FileSizeLimit {
 public:
  explicit FileSizeLimit(rlim_t bytes) : handler_(signal(SIGXFSZ, SIG_IGN)) {
    getrlimit(RLIMIT_FSIZE, &before_);
    const rlimit limit{bytes, before_.rlim_max};
    setrlimit(RLIMIT_FSIZE, &limit);
  }
  ~FileSizeLimit() {
    setrlimit(RLIMIT_FSIZE, &before_);
    signal(SIGXFSZ, handler_);
  }
  FileSizeLimit(const FileSizeLimit&) = delete;
  FileSizeLimit& operator=(const FileSizeLimit&) = delete;

 private:
  void (*const handler_)(int);
  rlimit before_{};
};

}  // namespace

// The failed attempt has already renamed the spare file, and the retry must not mistake it for a file in use.
TEST_CASE("a spare file that could not be extended is reused by the next attempt") {
  TemporaryDirectory directory;
  for (const uint64_t number : {1, 2}) std::ofstream(directory.file(journal_file_name(number))) << "short";
  Background background("varve-test");
  JournalFiles files(directory.path(), kFileBytes, {journal_file_name(1), journal_file_name(2)}, background,
                     std::make_shared<Health>(), [] {});
  REQUIRE_FALSE(files.open());
  JournalFile file;
  {
    const FileSizeLimit limit(4096);
    CHECK(files.take(7, file));
  }
  REQUIRE_FALSE(files.take(7, file));
  CHECK(file.path == directory.file(journal_file_name(7)));
  CHECK(std::filesystem::file_size(file.path) == kFileBytes);
  CHECK_FALSE(std::filesystem::exists(directory.file(journal_file_name(1))));
  CHECK(std::filesystem::exists(directory.file(journal_file_name(2))));
  background.stop();  // stop the thread first, as the store does: a job that is just ending still uses the files' condition variable
}

TEST_CASE("while groups are large, a new file is allocated and synced, but not filled with zeros") {
  constexpr uint64_t kMebibyte = uint64_t{1} << 20;
  const auto prepared = [](uint64_t group_bytes, uint64_t min_file_bytes) {
    TemporaryDirectory directory;
    const auto trace = std::make_shared<Trace>();
    trace->attach(directory.path());
    Background background("varve-test");
    JournalFiles files(directory.path(), 32 * kMebibyte, {}, background, std::make_shared<Health>(trace), [] {}, min_file_bytes);
    REQUIRE_FALSE(files.open());
    files.resize(32 * kMebibyte);
    files.note_group(group_bytes);
    JournalFile file;
    REQUIRE_FALSE(files.take(1, file));
    background.stop();
    CHECK(std::filesystem::file_size(file.path) == file.bytes);
    uint64_t zeros = 0;
    bool is_synced = false;
    for (const TraceEvent& event : trace->take()) {
      if (event.kind == TraceKind::write) zeros += event.length;
      if (event.file != 0) is_synced = event.kind == TraceKind::sync_end;
    }
    CHECK(is_synced);
    return std::pair(file.bytes, zeros);
  };
  CHECK(prepared(kMebibyte, kFileBytes) == std::pair(16 * kMebibyte, uint64_t{0}));
  const auto [bytes, zeros] = prepared(4096, kFileBytes);
  CHECK(zeros == bytes);
  // A journal with files of a fixed size always fills them.
  CHECK(prepared(kMebibyte, UINT64_MAX) == std::pair(32 * kMebibyte, 32 * kMebibyte));
}
