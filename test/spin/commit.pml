/*
 * Commits of several keys, as in assembly/redis/commit.ts and assembly/table/keyLocks.ts.
 *
 * There are two keys. A transaction adds 1 to both, and a write of a single key adds WRITE to one.
 * Values only grow, so each is its own version. Every wait may give up, and the operation then ends
 * without effect. With DEATH, lane 0 may die at any step of its commit, and is recovered. With
 * STRIPE, the keys share a lock. With CLEAR, a lane may also take the steps of a clear.
 *
 * Properties:
 *   - no write is lost, and none is applied twice
 *   - a read of one key after the other never finds fewer commits in the second
 *   - a validated read of both keys finds as many commits in each
 *   - no clear takes effect between the validation of a commit and its last write
 *   - in the end all locks are free
 * Assumption: atomic accesses are sequentially consistent, as they are in WebAssembly.
 *
 * Mutants that must fail:
 *   NOWAIT     a commit does not wait for the announced writes
 *   LATE       a write announces its key after it has looked at the lock
 *   BLINDGET   a read of one key ignores the lock
 *   BLINDMGET  the validation of a read ignores the locks
 *   NOREDO     lane recovery only releases the locks
 *   TWICE      lane recovery repeats a write without checking its version
 *   RUSH       a clear does not wait for the commits in progress
 */
#ifndef LANES
#define LANES 2
#endif
#ifndef OPS
#define OPS 2
#endif
#define WRITE 16
#define COMMITS(v) ((v) % WRITE)
#ifdef STRIPE
#define LOCK(k) 0
#else
#define LOCK(k) (k)
#endif
/* Otherwise a lock is its lane plus 1, and an announcement is a lock plus 1. */
#define FREE 0
#define NO_KEY 0
#define ALL_KEYS 3

byte value[2];
byte lock[2];
byte writing[LANES];
bool locking[LANES];
bool decided[LANES];
/* The staging areas: the values that were read, and which writes are known to be stored. */
byte seen[2 * LANES];
bool stored[2 * LANES];
#define SEEN(k) seen[2 * me + (k)]
#define STORED(k) stored[2 * me + (k)]

/* Only for the properties. */
byte commits, writes, storing, ended;
bool dead;

#ifdef DEATH
#define MAY_DIE if :: me == 0 -> dead = true; goto finished :: true fi
#else
#define MAY_DIE skip
#endif

inline try_lock(k) {
  atomic {
    ok = lock[LOCK(k)] == FREE || lock[LOCK(k)] == me + 1;
    if :: ok -> lock[LOCK(k)] = me + 1 :: else fi
  }
}

inline unlock(l) {
  if :: lock[l] == me + 1 -> lock[l] = FREE :: else fi
}

inline await_writers() {
  n = 0;
  do
  :: ok && n < LANES ->
     atomic { v = writing[n]; n++ };
     ok = v == NO_KEY || (v != ALL_KEYS && lock[v - 1] != me + 1)
  :: else -> break
  od
}

/* Its writes are like edits: repeating one would do harm. */
inline transact() {
  atomic { SEEN(0) = value[0]; STORED(0) = false; STORED(1) = false };
  SEEN(1) = value[1];
  locking[me] = true;
  try_lock(first);
  MAY_DIE;
  if :: ok -> try_lock(1 - first) :: else fi;
#ifndef NOWAIT
  await_writers();
#endif
  ok = ok && value[0] == SEEN(0);
  atomic { ok = ok && value[1] == SEEN(1); storing = storing + ok };
  if
  :: ok ->
     atomic { decided[me] = true; commits++ };
     MAY_DIE;
     atomic { assert(value[first] == SEEN(first)); value[first]++ };
     MAY_DIE;
     STORED(first) = true;
     atomic { assert(value[1 - first] == SEEN(1 - first)); value[1 - first]++ };
     MAY_DIE;
     STORED(1 - first) = true;
     atomic { decided[me] = false; storing-- }
  :: else
  fi;
  unlock(0);
  MAY_DIE;
  unlock(1);
  locking[me] = false
}

inline write_key() {
  v = value[first];
#ifdef LATE
  ok = lock[LOCK(first)] == FREE;
  writing[me] = LOCK(first) + 1;
#else
  writing[me] = LOCK(first) + 1;
  ok = lock[LOCK(first)] == FREE;
#endif
  atomic { if :: ok && value[first] == v -> value[first] = v + WRITE; writes++ :: else fi };
  writing[me] = NO_KEY
}

inline get(k, to) {
#ifndef BLINDGET
  ok = ok && lock[LOCK(k)] == FREE;
#endif
  to = value[k]
}

inline get_twice() {
  ok = true;
  get(first, v);
  get(1 - first, n);
  assert(!ok || COMMITS(n) >= COMMITS(v))
}

inline validate(k, was) {
#ifndef BLINDMGET
  ok = ok && lock[LOCK(k)] == FREE;
#endif
  ok = ok && value[k] == was
}

inline get_both() {
  ok = true;
  get(0, v);
  get(1, n);
  validate(0, v);
  validate(1, n);
  assert(!ok || COMMITS(n) == COMMITS(v))
}

inline clear() {
  atomic { writing[me] = ALL_KEYS; ok = true; n = 0 };
#ifndef RUSH
  do
  :: ok && n < LANES -> atomic { ok = !locking[n]; n++ }
  :: else -> break
  od;
#endif
  assert(!ok || storing == 0);
  writing[me] = NO_KEY
}

proctype lane_of(byte me) {
  byte ops, first, v, n;
  bool ok;
  do
  :: ops == OPS -> break
  :: ops < OPS ->
     atomic { ops++; v = 0; n = 0; ok = false; if :: first = 0 :: first = 1 fi };
     if
     :: transact()
     :: write_key()
     :: get_twice()
     :: get_both()
#ifdef CLEAR
     :: clear()
#endif
     fi
  od;
finished:
  ended++
}

inline redo(k) {
#ifdef TWICE
  if :: !STORED(k) -> value[k]++ :: else fi
#else
  if :: !STORED(k) && value[k] == SEEN(k) -> value[k]++ :: else fi
#endif
}

init {
  byte me = 0;
  atomic {
    do :: me < LANES -> run lane_of(me); me++ :: else -> break od;
    me = 0
  };
  dead || ended == LANES;
  if
  :: dead ->
#ifndef NOREDO
     if :: decided[me] -> redo(0); redo(1); storing-- :: else fi;
#endif
     unlock(0);
     unlock(1);
     locking[me] = false
  :: else
  fi;
  ended == LANES;
  assert(COMMITS(value[0]) == commits && COMMITS(value[1]) == commits);
  assert(value[0] / WRITE + value[1] / WRITE == writes);
  assert(lock[0] == FREE && lock[1] == FREE)
}
