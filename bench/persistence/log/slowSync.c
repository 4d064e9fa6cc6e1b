/*
 * LD_PRELOAD shim that simulates a slower disk: fsync and fdatasync do their work, then sleep until
 * at least SYNC_US microseconds have passed since the call. Only the calling thread is delayed.
 */
#define _GNU_SOURCE
#include <errno.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static struct timespec deadline_after(long us) {
  struct timespec time;
  clock_gettime(CLOCK_MONOTONIC, &time);
  time.tv_nsec += us % 1000000 * 1000;
  time.tv_sec += us / 1000000 + time.tv_nsec / 1000000000;
  time.tv_nsec %= 1000000000;
  return time;
}

static int slow_sync(long call, int descriptor) {
  const char *us = getenv("SYNC_US");
  const struct timespec end = deadline_after(us == NULL ? 0 : atol(us));
  const int result = syscall(call, descriptor);
  const int error = errno;
  while (clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &end, NULL) == EINTR) {
  }
  errno = error;
  return result;
}

int fdatasync(int descriptor) { return slow_sync(SYS_fdatasync, descriptor); }

int fsync(int descriptor) { return slow_sync(SYS_fsync, descriptor); }
