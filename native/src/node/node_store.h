// One open data directory in one Node.js environment: its lock, its threads, its journal, and the callbacks from those threads. It ends
// either by close(), or with its environment (the process exits, or a worker thread is terminated). In the second case the threads are
// joined first, and pending records that were never acknowledged are dropped.
#pragma once

#include <atomic>
#include <deque>
#include <functional>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <vector>

#include "journal/journal.h"
#include "node/node_call.h"
#include "node/node_wakeup.h"
#include "segment/segment_context.h"
#include "system/background.h"
#include "system/directory_lock.h"
#include "system/failure.h"
#include "system/health.h"

namespace varve {

struct StoreConfig {
  size_t max_open_files = SegmentContext::kDefaultMaxOpenFiles;
  std::shared_ptr<Trace> trace;  // null unless the store is traced
};

class Store : public std::enable_shared_from_this<Store> {
 public:
  static std::optional<Failure> open(Napi::Env env, std::string root, StoreConfig config, std::shared_ptr<Store>& out);

  const std::shared_ptr<SegmentContext>& segments() const { return segments_; }
  const Health& health() const { return *health_; }
  bool closed() const { return closing_; }
  Failure closed_failure() const { return {FailureCode::closed, "the data directory " + root_ + " was closed"}; }

  using Work = std::function<std::optional<Failure>()>;
  // Runs `work` on the background thread; the promise settles with its result.
  Napi::Value run(Work work) { return run_on(background_, std::move(work)); }
  Background& background() { return background_; }
  // The background thread for write-behind.
  Background& writer() { return writer_; }
  // Like `run`, on the read thread, so that reads never wait behind a sync. After `close`, queued reads fail without running.
  Napi::Value run_read(Work work);
  // Like `run`, on a pool of threads, for work that waits for the disk on many files: recovery, urgent syncs and deletions.
  Napi::Value run_pooled(Work work);
  // Whether pending reads should stop. Long reads poll this between chunks.
  bool ends_reads() const { return ends_reads_.load(std::memory_order_relaxed); }
  // Runs a short background job, such as preallocation, that makes later appends cheaper. Nobody waits for it.
  void prepare(Background::Job job) { preparer_.post(std::move(job)); }

  // `progress` is called as (durableTicket, error | undefined, stopped, directBytes, space, started). One journal per store.
  std::optional<Failure> open_journal(JournalConfig config, Napi::Function progress);
  Journal* journal() const { return journal_.get(); }
  // Keeps the process alive until `ticket` is durable.
  void await_ticket(uint64_t ticket);
  void stop_journal();

  // Reports a failed write or sync outside the addon. All writes and syncs stop, and `progress` receives the error.
  void fail(std::string message);

  // Closes the store. The promise settles once all queued jobs have run and the directory lock is released.
  Napi::Value close();

 private:
  struct Settled {
    napi_deferred deferred;
    std::optional<Failure> failure;
    bool closes;
  };

  Store(Napi::Env env, std::string root, StoreConfig config);
  static void tear_down(Store* store);
  Napi::Value run_on(Background& thread, Work work);
  Napi::Value promise(Work work, bool closes, const std::function<void(Background::Job)>& post);
  void settle();
  void finish_close();
  void stop_threads();
  void report_progress();

  const Napi::Env env_;
  const std::string root_;
  const std::shared_ptr<Health> health_;
  const std::shared_ptr<SegmentContext> segments_;
  DirectoryLock lock_;
  Background background_{"varve-sync"};
  Background preparer_{"varve-prepare"};
  Background writer_{"varve-write"};
  Background reader_{"varve-read", Background::Manner::prompt};
  Background journal_filer_{"varve-journal-f"};
  static constexpr size_t kPooledThreads = 16;
  std::deque<Background> pool_;
  size_t next_pooled_ = 0;
  std::unique_ptr<Journal> journal_;
  Napi::FunctionReference progress_;
  Napi::Env::CleanupHook<void (*)(Store*), Store> cleanup_hook_;
  Wakeup* settled_wakeup_ = nullptr;
  Wakeup* journal_wakeup_ = nullptr;
  std::shared_ptr<Store> self_;  // keeps the store alive until it is closed or torn down

  std::mutex mutex_;
  std::vector<Settled> settled_;

  std::atomic<bool> ends_reads_{false};

  // Used only on the JavaScript thread.
  bool closing_ = false;
  size_t promises_ = 0;
  uint64_t awaited_ticket_ = 0;
  uint64_t reported_ticket_ = 0;
  bool awaits_stop_ = false;
  bool journal_ended_ = false;
};

struct StoreHandle : Handle {
  static constexpr Kind kKind = Kind::store;
  explicit StoreHandle(std::shared_ptr<Store> opened) : Handle(kKind), store(std::move(opened)) {}
  const std::shared_ptr<Store> store;
};

struct TraceHandle : Handle {
  static constexpr Kind kKind = Kind::trace;
  TraceHandle() : Handle(kKind) {}
  const std::shared_ptr<Trace> trace = std::make_shared<Trace>();
};

}  // namespace varve
