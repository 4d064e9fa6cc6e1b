/*
 * The segment life cycle of assembly/memory/segment.ts and assembly/exec/laneRecovery.ts.
 *
 * Lanes claim free segments, fill and seal them, and clean and retire sealed ones. A segment's
 * state, lane and stamp form one word that is updated by compare-and-swap. A lane may stall
 * indefinitely between reading the word and swapping it. Lane 0 may die at any step, and another
 * lane then recovers it.
 *
 * Properties: a segment is claimed only after every lane that was pinned at its retirement has
 * unpinned; it has at most one owner; a recovered lane owns no segment.
 *
 * Mutants that must fail:
 *   NOSTAMP    the swap compares the state but not the stamp
 *   NORELEASE  recovery does not release the segment that the dead lane was cleaning
 */
#ifndef LANES
#define LANES 2
#endif
#ifndef OPS
#define OPS 3
#endif
#define SEGMENTS 1
#define NO_OWNER 9
#define FREE 0
#define ACTIVE 1
#define SEALED 2
#define CLEANING 3
#define RETIRED 4

byte epoch = 1;
byte age = 1;
byte announced[LANES];
byte state[SEGMENTS];
byte owner[SEGMENTS] = NO_OWNER;
byte stamp[SEGMENTS];
/* Bit mask of the lanes that have stayed pinned since the segment was retired. */
byte held[SEGMENTS];
bool dead;
bool recovered;

inline pin() {
  atomic { seen = epoch };
  atomic { announced[me] = seen }
}

inline unpin_lane(l) {
  atomic {
    announced[l] = 0;
    s = 0;
    do :: s < SEGMENTS -> held[s] = held[s] & ~(1 << l); s++ :: else -> break od;
    s = 0
  }
}

inline find_safe() {
  atomic { safe = epoch; n = 0 };
  do
  :: n < LANES ->
     atomic {
       if
       :: announced[n] != 0 && announced[n] < safe -> safe = announced[n]
       :: else
       fi;
       n++
     }
  :: else -> break
  od
}

#ifdef NOSTAMP
#define SAME (state[s] == wasState)
#else
#define SAME (state[s] == wasState && stamp[s] == wasStamp)
#endif

inline read_word() {
  atomic { wasState = state[s]; wasStamp = stamp[s] }
}

/* FREE or RETIRED to ACTIVE, and then to SEALED: the segment was filled. */
inline fill() {
  find_safe();
  read_word();
  if
  :: wasState == FREE || (wasState == RETIRED && wasStamp < safe) ->
     atomic {
       if
       :: SAME ->
          assert(held[s] == 0);
          assert(owner[s] == NO_OWNER);
          state[s] = CLEANING; owner[s] = me; stamp[s] = age; age++; mine = true
       :: else -> mine = false
       fi
     };
     if
     :: mine ->
        die_here();
        atomic { state[s] = ACTIVE };
        die_here();
        atomic { assert(owner[s] == me); state[s] = SEALED; owner[s] = NO_OWNER }
     :: else
     fi
  :: else
  fi
}

/* SEALED to CLEANING, and then to RETIRED: its items were relocated or removed. */
inline clean() {
  read_word();
  if
  :: wasState == SEALED ->
     atomic {
       if
       :: SAME -> assert(owner[s] == NO_OWNER); state[s] = CLEANING; owner[s] = me; mine = true
       :: else -> mine = false
       fi
     };
     if
     :: mine ->
        die_here();
        atomic { seen = epoch; epoch++; n = 0;
          do :: n < LANES && announced[n] != 0 -> held[s] = held[s] | (1 << n); n++
             :: n < LANES && announced[n] == 0 -> n++
             :: else -> break
          od };
        die_here();
        atomic { assert(owner[s] == me); state[s] = RETIRED; stamp[s] = seen; owner[s] = NO_OWNER }
     :: else
     fi
  :: else
  fi
}

inline die_here() {
  if
  :: me == 0 && !dead -> dead = true; goto end
  :: skip
  fi
}

/* The effect of recoverLane(0) on segments and on the epoch. */
inline recover_lane() {
  atomic {
    if
    :: owner[s] == 0 && state[s] == ACTIVE -> state[s] = SEALED; owner[s] = NO_OWNER
#ifndef NORELEASE
    :: owner[s] == 0 && state[s] == CLEANING -> state[s] = SEALED; owner[s] = NO_OWNER
#endif
    :: else
    fi;
  };
  unpin_lane(0);
  recovered = true
}

proctype lane_of(byte me) {
  byte seen, safe, n, s, wasState, wasStamp, ops;
  bool mine;
  do
  :: ops == OPS -> break
  :: ops < OPS ->
     ops++;
     pin();
     die_here();
     if :: fill() :: clean() fi;
     unpin_lane(me);
     if
     :: me != 0 && dead && !recovered -> recover_lane()
     :: else
     fi
  od;
  if
  :: me == 1 ->
     if
     :: dead && !recovered -> recover_lane()
     :: else
     fi;
     if
     :: recovered -> assert(owner[0] != 0)
     :: else
     fi
  :: else
  fi;
end: skip
}

init {
  atomic {
    byte k = 0;
    do :: k < LANES -> run lane_of(k); k++ :: else -> break od
  }
}
