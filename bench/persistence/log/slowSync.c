/*
 * Loaded into a server by LD_PRELOAD: a sync returns when it is done, but not before SYNC_US
 * microseconds have passed since it was asked for, as on a disk that takes so long. The thread that
 * syncs sleeps meanwhile; nothing else of the server is touched.
 */
#define _GNU_SOURCE
#include <errno.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static struct timespec later(long us) {
  struct timespec time;
  clock_gettime(CLOCK_MONOTONIC, &time);
  time.tv_nsec += us % 1000000 * 1000;
  time.tv_sec += us / 1000000 + time.tv_nsec / 1000000000;
  time.tv_nsec %= 1000000000;
  return time;
}

static int slowly(long call, int descriptor) {
  const char *us = getenv("SYNC_US");
  const struct timespec end = later(us == NULL ? 0 : atol(us));
  const int result = syscall(call, descriptor);
  const int error = errno;
  while (clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &end, NULL) == EINTR) {
  }
  errno = error;
  return result;
}

int fdatasync(int descriptor) { return slowly(SYS_fdatasync, descriptor); }

int fsync(int descriptor) { return slowly(SYS_fsync, descriptor); }
