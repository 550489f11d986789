// A FUSE file system with one file, /image, that is as slow as a cloud volume. A loop device on it gives a real file system a slow
// disk, which also limits the kernel's own write-back. The limits are those of native/src/system/emulated_disk.h.
//
//   slow-file BACKING_FILE MOUNT_POINT FSYNC_MS IOPS BYTES_PER_SECOND
#define FUSE_USE_VERSION 31
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <fuse.h>
#include <math.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

static const double kOperationBytes = 256 << 10;
// Each limit is a token bucket that holds at most this much idle time as credit.
static const double kBurstSeconds = 0.01;

static int backing;
static double fsync_seconds, operations_per_second, bytes_per_second;
static double operations_free_at, bytes_free_at;
static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;

static double now(void) {
  struct timespec time;
  clock_gettime(CLOCK_MONOTONIC, &time);
  return time.tv_sec + time.tv_nsec / 1e9;
}

static void sleep_until(double end) {
  const struct timespec time = {(time_t)end, (long)(fmod(end, 1) * 1e9)};
  while (clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &time, NULL) == EINTR) continue;
}

// Queues a transfer behind the earlier ones, and returns when it ends.
static double transfer(size_t bytes) {
  pthread_mutex_lock(&mutex);
  const double earliest = now() - kBurstSeconds;
  operations_free_at = fmax(operations_free_at, earliest) + ceil(bytes / kOperationBytes) / operations_per_second;
  bytes_free_at = fmax(bytes_free_at, earliest) + bytes / bytes_per_second;
  const double end = fmax(operations_free_at, bytes_free_at);
  pthread_mutex_unlock(&mutex);
  return end;
}

static int finish(ssize_t result, double end) {
  if (result < 0) return -errno;
  sleep_until(end);
  return (int)result;
}

static int get_attributes(const char* path, struct stat* status, struct fuse_file_info* file) {
  if (strcmp(path, "/image") == 0) return fstat(backing, status) == 0 ? 0 : -errno;
  *status = (struct stat){.st_mode = S_IFDIR | 0700, .st_nlink = 2};
  return strcmp(path, "/") == 0 ? 0 : -ENOENT;
}

static int open_file(const char* path, struct fuse_file_info* file) {
  file->direct_io = 1;
  return 0;
}

static int read_file(const char* path, char* bytes, size_t length, off_t position, struct fuse_file_info* file) {
  const double end = transfer(length);
  return finish(pread(backing, bytes, length, position), end);
}

static int write_file(const char* path, const char* bytes, size_t length, off_t position, struct fuse_file_info* file) {
  const double end = transfer(length);
  return finish(pwrite(backing, bytes, length, position), end);
}

// The backing file is not synced: only the time counts.
static int sync_file(const char* path, int is_data_only, struct fuse_file_info* file) {
  return finish(0, now() + fsync_seconds);
}

int main(int count, char** arguments) {
  if (count != 6 || (backing = open(arguments[1], O_RDWR)) < 0) {
    fputs("usage: slow-file BACKING_FILE MOUNT_POINT FSYNC_MS IOPS BYTES_PER_SECOND\n", stderr);
    return 2;
  }
  fsync_seconds = atof(arguments[3]) / 1000;
  operations_per_second = atof(arguments[4]);
  bytes_per_second = atof(arguments[5]);
  const struct fuse_operations operations = {
      .getattr = get_attributes, .open = open_file, .read = read_file, .write = write_file, .fsync = sync_file};
  // The program goes into the background once it has mounted, and ends when it is unmounted.
  char* options[] = {arguments[0], arguments[2]};
  return fuse_main(2, options, &operations, NULL);
}
