#include "node/node_store.h"

#include <fcntl.h>
#include <unistd.h>

#include <utility>

#include "system/posix_file.h"

namespace varve {

Store::Store(Napi::Env env, std::string root, StoreConfig config)
    : env_(env),
      root_(std::move(root)),
      health_(std::make_shared<Health>(std::move(config.trace))),
      segments_(std::make_shared<SegmentContext>(health_, config.max_open_files)) {
  for (size_t i = 0; i < kPooledThreads; i++) pool_.emplace_back("varve-pool");
}

std::optional<Failure> Store::open(Napi::Env env, std::string root, StoreConfig config, std::shared_ptr<Store>& out) {
  std::shared_ptr<Store> store(new Store(env, std::move(root), std::move(config)));
  if (auto failure = store->lock_.acquire(store->root_)) return failure;
  if (Trace* const attached = store->health_->trace(); attached != nullptr && !attached->attach(store->root_)) {
    return Failure{FailureCode::invalid_argument, "trace is already attached to another store; create a new Trace"};
  }
  Store* raw = store.get();
  store->settled_wakeup_ = Wakeup::create(env, "varve.store", [raw] { raw->settle(); });
  store->journal_wakeup_ = Wakeup::create(env, "varve.journal", [raw] { raw->report_progress(); });
  store->health_->listen([raw] { raw->journal_wakeup_->wake(); });
  store->self_ = store;
  // Cleanup hooks run in reverse order. This hook is added after the thread-safe functions, so it joins the threads that call
  // them before the environment destroys the functions.
  store->cleanup_hook_ = env.AddCleanupHook(&tear_down, raw);
  out = std::move(store);
  return std::nullopt;
}

void Store::tear_down(Store* store) {
  const auto self = std::move(store->self_);
  store->closing_ = true;
  store->ends_reads_ = true;
  store->background_.request_stop();
  store->journal_filer_.request_stop();
  if (store->journal_) store->journal_->stop(false);
  store->stop_threads();
  store->journal_.reset();
  store->progress_.Reset();
  store->health_->listen(nullptr);
  store->settled_wakeup_->abandon();
  store->journal_wakeup_->abandon();
  store->lock_.release();
}

// ---- promises ----

namespace {

// Avoids Napi::Promise::Deferred, which leaves its members uninitialized in a terminating worker thread.
Napi::Value create_promise(Napi::Env env, napi_deferred& deferred) {
  napi_value promise = nullptr;
  napi_create_promise(env, &deferred, &promise);
  return {env, promise};
}

}  // namespace

Napi::Value Store::promise(Work work, bool closes, const std::function<void(Background::Job)>& post) {
  napi_deferred deferred = nullptr;
  const Napi::Value result = create_promise(env_, deferred);
  promises_++;
  settled_wakeup_->hold(true);
  post([this, deferred, closes, work = std::move(work)] {
    auto failure = work();
    {
      const std::lock_guard lock(mutex_);
      settled_.push_back({deferred, std::move(failure), closes});
    }
    settled_wakeup_->wake();
  });
  return result;
}

Napi::Value Store::run_on(Background& thread, Work work) {
  if (!closing_) {
    return promise(std::move(work), false, [&thread](Background::Job job) { thread.post(std::move(job)); });
  }
  napi_deferred deferred = nullptr;
  const Napi::Value result = create_promise(env_, deferred);
  napi_reject_deferred(env_, deferred, make_error(env_, closed_failure()));
  return result;
}

Napi::Value Store::run_pooled(Work work) {
  return run_on(pool_[next_pooled_++ % kPooledThreads], std::move(work));
}

Napi::Value Store::run_read(Work work) {
  return run_on(reader_, [this, work = std::move(work)]() -> std::optional<Failure> {
    if (ends_reads()) return closed_failure();
    return work();
  });
}

// Closing stops the threads only after their jobs have run, because each job has a promise to settle.
Napi::Value Store::close() {
  closing_ = true;
  ends_reads_ = true;
  const auto after_both = [this](Background::Job job) {
    reader_.post([this, job = std::move(job)] { background_.post(job); });
  };
  return promise([]() -> std::optional<Failure> { return std::nullopt; }, true, after_both);
}

void Store::stop_threads() {
  preparer_.stop();
  writer_.stop();
  reader_.stop();
  journal_filer_.stop();
  background_.stop();
  for (Background& thread : pool_) thread.stop();
}

void Store::settle() {
  const auto self = shared_from_this();
  std::vector<Settled> batch;
  {
    const std::lock_guard lock(mutex_);
    batch.swap(settled_);
  }
  promises_ -= batch.size();
  if (promises_ == 0) settled_wakeup_->hold(false);
  for (Settled& settled : batch) {
    if (settled.closes) finish_close();
    if (settled.failure) {
      napi_reject_deferred(env_, settled.deferred, make_error(env_, *settled.failure));
    } else {
      napi_resolve_deferred(env_, settled.deferred, env_.Undefined());
    }
  }
}

void Store::finish_close() {
  cleanup_hook_.Remove(env_);
  if (journal_) journal_->stop(false);
  stop_threads();
  journal_.reset();
  progress_.Reset();
  // `health_` may outlive the store, through the segments that views keep alive.
  health_->listen(nullptr);
  settled_wakeup_->release();
  journal_wakeup_->release();
  lock_.release();
  self_.reset();
}

// ---- journal ----

std::optional<Failure> Store::open_journal(JournalConfig config, Napi::Function progress) {
  if (closing_) return closed_failure();
  if (journal_) return Failure{FailureCode::invariant_broken, "the journal of " + root_ + " is open already"};
  auto journal =
      std::make_unique<Journal>(std::move(config), journal_filer_, health_, [wakeup = journal_wakeup_] { wakeup->wake(); });
  // A separate thread prepares journal files and waits for space, so that the journal's thread does not.
  if (const int error = journal_filer_.start(); error != 0) {
    return system_failure("pthread_create", "the journal file thread", error);
  }
  if (auto failure = journal->start()) return failure;
  progress_.Reset(progress, 1);
  journal_ = std::move(journal);
  // Keep the process alive until the journal's first file is ready.
  journal_wakeup_->hold(true);
  return std::nullopt;
}

void Store::await_ticket(uint64_t ticket) {
  if (journal_ended_ || ticket <= awaited_ticket_) return;
  awaited_ticket_ = ticket;
  if (ticket > reported_ticket_) journal_wakeup_->hold(true);
}

void Store::fail(std::string message) { health_->fail({FailureCode::disk_failed, std::move(message)}); }

void Store::stop_journal() {
  if (journal_ended_) return;
  awaits_stop_ = true;
  journal_wakeup_->hold(true);
  journal_->request_stop();
}

void Store::report_progress() {
  if (!journal_ || journal_ended_) return;
  const auto self = shared_from_this();
  const JournalProgress progress = journal_->progress();
  reported_ticket_ = progress.durable_ticket;
  if (progress.stopped) {
    journal_->stop(true);
    journal_ended_ = true;
  }
  if (journal_ended_ || (progress.started && !awaits_stop_ && reported_ticket_ >= awaited_ticket_)) journal_wakeup_->hold(false);

  // A sync that failed elsewhere also ends the journal, whose thread notices only at its next group.
  const auto failure = !progress.failure && health_->failed() ? health_->failure() : progress.failure;
  const auto value = [this](auto native) { return Napi::Value::From(env_, native); };
  progress_.Value().Call({value(progress.durable_ticket), failure ? make_error(env_, *failure) : env_.Undefined(),
                          value(progress.stopped), value(progress.direct_bytes),
                          value(static_cast<int>(progress.space)), value(progress.started)});
  // No JavaScript caller can catch the callback's exception, so raise it as uncaught, as a timer would.
  if (env_.IsExceptionPending()) napi_fatal_exception(env_, env_.GetAndClearPendingException().Value());
}

// ---- exports ----

namespace {

// openStore(root, maxOpenFiles, trace | undefined) → store
Napi::Value open_store(Call& call) {
  std::string root = call.string("root");
  StoreConfig config;
  config.max_open_files = call.natural("maxOpenFiles");
  if (!call.next_is_undefined()) {
    if (auto* handle = call.handle<TraceHandle>("trace")) config.trace = handle->trace;
    if (!kTraceable) call.invalid("trace is not supported: this addon was built without tracing");
  }
  if (call.failed()) return {};
  std::shared_ptr<Store> store;
  if (auto failure = Store::open(call.env, std::move(root), std::move(config), store)) return call.fail(*failure);
  return call.external(new StoreHandle(std::move(store)));
}

// closeStore(store) → promise
Napi::Value close_store(Call& call) {
  auto* handle = call.handle<StoreHandle>("store");
  if (call.failed()) return {};
  if (handle->store->closed()) return call.fail(handle->store->closed_failure());
  return handle->store->close();
}

// storeFailed(store) → the error that made the store fail, or undefined
Napi::Value store_failed(Call& call) {
  auto* handle = call.handle<StoreHandle>("store");
  if (call.failed()) return {};
  const Health& health = handle->store->health();
  return health.may_sync() ? call.env.Undefined() : make_error(call.env, health.failure());
}

// failStore(store, message): reports a failed write or sync outside the addon, which stops all further syncs
Napi::Value fail_store(Call& call) {
  auto* handle = call.handle<StoreHandle>("store");
  std::string message = call.string("message");
  if (call.failed()) return {};
  handle->store->fail(std::move(message));
  return {};
}

// Reserves space in an untraced placeholder file. A longer file is shrunk to `bytes`.
std::optional<Failure> allocate_file(const std::string& path, uint64_t bytes, bool syncs) {
  FileDescriptor file;
  if (const int error = open_file(path, O_RDWR | O_CREAT, nullptr, file); error != 0) {
    return system_failure("open", path, error);
  }
  uint64_t present = 0;
  int error = file_size(file, present);
  if (error == 0 && present > bytes) error = truncate_file(file, bytes);
  // Only the new range is allocated, unless the file has holes, as it may after the data directory was copied.
  const uint64_t from = has_holes(file) ? 0 : present;
  if (error == 0 && from < bytes) error = allocate(file, from, bytes);
  // Shortening a file frees no blocks that a copy shares. If they cannot be unshared now, the next opening tries again.
  if (error == 0 && syncs && is_shared(file, 0, bytes)) (void)unshare_blocks(file, 0, bytes);
  // On ext4 and XFS, this also commits the directory entry of a new file.
  if (error == 0 && syncs) error = sync_all(file);
  if (error == 0) return std::nullopt;
  // Keep the space that the file had, and free what a partial fallocate has added.
  if (present == 0 || truncate_file(file, std::min(present, bytes)) != 0) (void)unlink_file(path, nullptr);
  return system_failure("fallocate", path, error);
}

// allocateFile(store, path, bytes) → promise
Napi::Value allocate_file_of(Call& call) {
  auto* handle = call.handle<StoreHandle>("store");
  std::string path = call.string("path");
  const uint64_t bytes = call.natural("bytes");
  if (call.failed()) return {};
  return handle->store->run([path = std::move(path), bytes] { return allocate_file(path, bytes, true); });
}

// allocateFileSync(path, bytes)
Napi::Value allocate_file_now(Call& call) {
  const std::string path = call.string("path");
  const uint64_t bytes = call.natural("bytes");
  if (call.failed()) return {};
  if (auto failure = allocate_file(path, bytes, false)) return call.fail(*failure);
  return {};
}

// Reloads a small file after an O_DIRECT write has evicted its pages, since recovery reads it next. Doing it here saves a thread
// handoff, the main cost for small files. Errors surface in the later read.
void cache_if_small(const std::string& path, uint64_t position) {
  constexpr uint64_t kSmallBytes = 128 * 1024;
  FileDescriptor file;
  uint64_t size = 0;
  if (open_file(path, O_RDONLY, nullptr, file) != 0 || file_size(file, size) != 0 || size > kSmallBytes) return;
  // Reading a byte waits for its page.
  (void)::posix_fadvise(file.get(), 0, static_cast<off_t>(size), POSIX_FADV_WILLNEED);
  uint8_t byte = 0;
  [[maybe_unused]] const ssize_t count = ::pread(file.get(), &byte, 1, static_cast<off_t>(position));
}

// writeAnew(store, path, position, bytes) → promise
Napi::Value write_anew_of(Call& call) {
  auto* handle = call.handle<StoreHandle>("store");
  std::string path = call.string("path");
  const uint64_t position = call.natural("position");
  const auto bytes = call.bytes("bytes");
  if (call.failed()) return {};
  constexpr size_t kBlock = AlignedBuffer::kAlignment;
  // Copy the bytes: JavaScript's buffer is unaligned, and may be reused or freed.
  auto blocks = std::make_shared<AlignedBuffer>();
  std::copy_n(bytes.data(), bytes.size(), blocks->reserve(bytes.size() + 2 * kBlock) + position % kBlock);
  return handle->store->run_pooled(
      [path = std::move(path), blocks, length = bytes.size(), position]() -> std::optional<Failure> {
        FileDescriptor file;
        if (const int error = open_file(path, O_RDWR, nullptr, file); error != 0) {
          return system_failure("open", path, error);
        }
        const int error = write_anew(file, *blocks, length, position);
        if (error == 0) cache_if_small(path, position);
        return error == 0 ? std::nullopt : std::optional(system_failure("write", path, error));
      });
}

// cachedSize(path) → bytes, or -1
Napi::Value cached_size_of(Call& call) {
  const std::string path = call.string("path");
  if (call.failed()) return {};
  uint64_t size = 0;
  return call.result(cached_size(path, size) == 0 ? static_cast<double>(size) : -1.0);
}

// checkSoleUser(fd) → 0, or an errno value
Napi::Value check_sole_user_of(Call& call) {
  const uint64_t fd = call.natural("fd");
  if (call.failed()) return {};
  return call.result(static_cast<double>(check_sole_user(static_cast<int>(fd))));
}

// releaseBlocks(store, fd, from, to) → promise
Napi::Value release_blocks_of(Call& call) {
  auto* handle = call.handle<StoreHandle>("store");
  const uint64_t fd = call.natural("fd");
  const uint64_t from = call.natural("from");
  const uint64_t to = call.natural("to");
  if (call.failed()) return {};
  // Duplicate the descriptor: an exiting environment closes its own, and the number could be reused.
  auto file = std::make_shared<FileDescriptor>(::fcntl(static_cast<int>(fd), F_DUPFD_CLOEXEC, 0), nullptr, 0);
  return handle->store->run_pooled([file, from, to]() -> std::optional<Failure> {
    const int error = release_blocks(*file, from, to);
    return error == 0 ? std::nullopt : std::optional(system_failure("fallocate", "a deleted file", error));
  });
}

// readCached(path, position, length, into) → bytes read, or -1
Napi::Value read_cached_of(Call& call) {
  const std::string path = call.string("path");
  const uint64_t position = call.natural("position");
  const uint64_t length = call.natural("length");
  const auto into = call.bytes("into");
  if (call.failed()) return {};
  uint64_t count = 0;
  return call.result(read_cached(path, position, length, into, count) == 0 ? static_cast<double>(count) : -1.0);
}

}  // namespace

void export_store(Napi::Object exports) {
  export_functions(exports, {
      {"openStore", open_store},
      {"closeStore", close_store},
      {"storeFailed", store_failed},
      {"failStore", fail_store},
      {"allocateFile", allocate_file_of},
      {"allocateFileSync", allocate_file_now},
      {"writeAnew", write_anew_of},
      {"cachedSize", cached_size_of},
      {"checkSoleUser", check_sole_user_of},
      {"releaseBlocks", release_blocks_of},
      {"readCached", read_cached_of},
  });
}

}  // namespace varve
