// A broken assertion ends the process, so each case breaks one in a child. The tests are a release build, as the addon is.
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include <csignal>
#include <functional>
#include <string>

#include <doctest/doctest.h>

#include "journal/journal.h"
#include "segment/mapped_segment.h"
#include "temporary_directory.h"

namespace varve {

struct TicketBreaker {
  enum class Stage { none, durable, written, requested, sync, due, journal };

  // Moves one counter beyond every record, and lets the journal check the order. Its thread has not been started.
  static void collect(Journal& journal, Stage stage) {
    if (stage == Stage::durable) journal.durable_ticket_++;
    if (stage == Stage::written) journal.written_ticket_++;
    if (stage == Stage::requested) journal.requested_ticket_++;
    if (stage == Stage::sync) journal.sync_ticket_++;
    if (stage == Stage::due) journal.due_ticket_++;
    if (stage == Stage::journal) journal.journal_ticket_++;
    journal.collect();
  }

  static void publish_unsynced_group(Journal& journal) {
    journal.lsn_ += kJournalBlockBytes;
    journal.publish_durable();
  }
};

}  // namespace varve

using namespace varve;

namespace {

// Runs `body` in a child process. Returns what the child printed if it was aborted, and otherwise "no abort".
std::string abort_message_of(const std::function<void()>& body) {
  int ends[2];
  REQUIRE(pipe(ends) == 0);
  const pid_t child = fork();
  REQUIRE(child >= 0);
  if (child == 0) {
    // The test framework's handler would report the abort as a failure, and no core file is wanted.
    std::signal(SIGABRT, SIG_DFL);
    prctl(PR_SET_DUMPABLE, 0);
    dup2(ends[1], STDERR_FILENO);
    body();
    _exit(0);
  }
  close(ends[1]);
  std::string message;
  char piece[256];
  for (ssize_t length; (length = read(ends[0], piece, sizeof piece)) > 0;) message.append(piece, static_cast<size_t>(length));
  close(ends[0]);
  int status = 0;
  REQUIRE(waitpid(child, &status, 0) == child);
  return WIFSIGNALED(status) && WTERMSIG(status) == SIGABRT ? message : "no abort";
}

std::string abort_message_of_journal(const std::function<void(Journal&)>& body) {
  const TemporaryDirectory directory;
  return abort_message_of([&] {
    JournalConfig config;
    config.directory = directory.path();
    config.file_bytes = 64 << 10;
    config.max_group_bytes = 32 << 10;
    Background background{"test"};
    Journal journal(config, background, std::make_shared<Health>(), [] {});
    body(journal);
  });
}

bool names(const std::string& message, const char* condition) {
  return message.starts_with("varve: assertion failed at ") && message.find(condition) != std::string::npos;
}

}  // namespace

TEST_CASE("the journal aborts if one of its ticket counters is out of order") {
  using Stage = TicketBreaker::Stage;
  const auto after_breaking = [](Stage stage) {
    return abort_message_of_journal([stage](Journal& journal) { TicketBreaker::collect(journal, stage); });
  };
  CHECK(after_breaking(Stage::none) == "no abort");
  CHECK(names(after_breaking(Stage::durable), "durable_ticket_ <= written_ticket_"));
  CHECK(names(after_breaking(Stage::written), "written_ticket_ + taken_.size() == submitted_ticket_"));
  CHECK(names(after_breaking(Stage::requested), "requested_ticket_ <= sync_ticket_"));
  CHECK(names(after_breaking(Stage::sync), "sync_ticket_ <= submitted_ticket_"));
  CHECK(names(after_breaking(Stage::due), "due_ticket_ <= sync_ticket_"));
  CHECK(names(after_breaking(Stage::journal), "journal_ticket_ <= collected_ticket_"));
}

TEST_CASE("the journal aborts instead of reporting a group as durable that was not synced") {
  CHECK(names(abort_message_of_journal(TicketBreaker::publish_unsynced_group), "durable_lsn_ == lsn_"));
}

TEST_CASE("a segment aborts instead of syncing a range that it has not allocated") {
  const TemporaryDirectory directory;
  const std::string message = abort_message_of([&] {
    SegmentRef segment;
    const auto context = std::make_shared<SegmentContext>(std::make_shared<Health>());
    if (MappedSegment::create(directory.file("s.log"), 1 << 20, context, segment)) return;
    (void)segment->sync_range(0, segment->allocated_bytes() + 1);
  });
  CHECK(names(message, "to <= allocated_bytes()"));
}
