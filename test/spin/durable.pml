/*
 * The replication of one partition of a durable database, as in src/cluster/durable/.
 *
 * Nodes 0, 1 and 2 are the owners, and 0 is the first master. With MIGRATE, the partition is moving
 * to 1, 2 and 3. A history is a set of writes. Any step may be delayed for ever, which stands for
 * cuts, freezes and nodes that stay down. So a crash and its restart are one step, and so are a
 * message and its response. A node learns of a topology only when it claims or is claimed.
 *
 * The bounds of a configuration:
 *   VERSIONS  topologies, at most four, each with any owner as its master
 *   WRITES    writes of clients
 *   KILLS     crashes that keep the log
 *   WIPES     crashes that lose the log
 *   OUTAGES   power failures, which take the log back to an earlier state
 *   DAMAGES   salvages, after which a log has its position, but may lack any write
 *   PARTS     copies in parts
 *
 * Properties:
 *   - a master has each write that was acknowledged in its topology or an earlier one, unless
 *     several disks have lost data and no owner has the write in a copy that is not partial
 *   - equal positions after a no-op have equal histories, unless a copy is damaged
 * Assumptions: all nodes see the same sequence of topologies. A node saves a topology before it
 * accepts a claim in it, and after the loss of its disk it does not return to an earlier one.
 *
 * Mutants that must fail:
 *   FEW          a takeover goes on with one complete copy
 *   EMPTY        an emptied owner counts towards the majority of a takeover
 *   TRUNCATED    so does an owner after a power failure
 *   EARLYNOOP    a master sends its no-op before it has logged it
 *   SAMETERM     a master that restarts in the same topology does not raise the term
 *   UNSAVED      a restart takes a node back to the first topology
 *   EARLYPARTS   a copy in parts begins while the other owners are linked, but lag
 *   EARLYCONSENT a master consents while the target owners are linked, but lag
 *   FORGET       a master that restarts in a migration goes on without its promise
 *   WHOLEWINS    a takeover prefers any whole copy to a later damaged one
 *   NOMERGE      a takeover adopts the latest damaged copy alone
 */
#ifndef VERSIONS
#define VERSIONS 2
#endif
#ifndef WRITES
#define WRITES 1
#endif
#ifndef KILLS
#define KILLS 0
#endif
#ifndef WIPES
#define WIPES 0
#endif
#ifndef OUTAGES
#define OUTAGES 0
#endif
#ifndef DAMAGES
#define DAMAGES 0
#endif
#ifndef PARTS
#define PARTS 0
#endif
#ifdef MIGRATE
#define NODES 4
#else
#define NODES 3
#endif

/* Sets of nodes and of writes are bit masks. */
#define BIT(n) (1 << (n))
#define IN(n, set) (((set) >> (n)) & 1)
#define MAJORITY(set) (IN(0, set) + IN(1, set) + IN(2, set) + IN(3, set) >= 2)
#define PREVIOUS 7
#define TARGET 14
#define IS_COMMITTED(v) (committed != 0 && (v) >= committed)
#define IS_MIGRATING(v) (NODES == 4 && !IS_COMMITTED(v))
#define OWNERS(v) (IS_COMMITTED(v) -> TARGET : PREVIOUS)
#define TERMS_PER_VERSION 16
/* A bit beside those of the writes. */
#define NOOP 128
#define NOBODY 9

#define PARTIAL 0
#define DAMAGED 1
#define TRUNCATED_COPY 2
#define COMPLETE 3
#define FOLLOWING 0
#define CLAIMING 1
#define LEADING 2

/* A partial copy has the lowest position, and its keys are of no use. */
typedef Copy { byte term, index, writes, state };
#define IS_LATER(a, b) (a.term > b.term || (a.term == b.term && a.index > b.index))
#define ASSIGN(a, b) a.term = b.term; a.index = b.index; a.writes = b.writes; a.state = b.state
#define ERASE(a) a.term = 0; a.index = 0; a.writes = 0; a.state = PARTIAL

/* The topologies. `committed` is the first version after the migration. */
byte latest = 1, committed;
byte master[VERSIONS + 1];
bool consented;

/* On the disk of each node. `synced` is what the coming power failure will leave. */
byte version[NODES];
Copy log[NODES];
Copy synced[NODES];
bool syncing[NODES] = true;

/* In the memory of each node. During a takeover, `history` is the latest whole answer. */
byte claimant[NODES], role[NODES], answered[NODES], complete[NODES], executed[NODES];
bool promised[NODES], must_advance[NODES];
Copy history[NODES];
/* The position of the latest damaged answer, with the writes of all answers. */
Copy merged[NODES];
/* What a master knows that a node has logged, or 0 if that node is not linked. */
byte logged[NODES * NODES];
#define LOGGED(m, n) logged[NODES * (m) + (n)]
#define HAS(m, n, what) (((LOGGED(m, (n) % NODES) & (what)) == (what)) << (n))
#define HAVING(m, what) (HAS(m, 0, what) | HAS(m, 1, what) | HAS(m, 2, what) | HAS(m, 3, what))
#define IS_QUORUM(m, set) (IN(m, set) && MAJORITY((set) & OWNERS(version[m])) && \
  (!promised[m] || MAJORITY((set) & TARGET)))
#define EVERYTHING(m) (NOOP | history[m].writes)

byte writes, kills, wipes, outages, damages, parts;
/* Only for the properties: the version in which each write was acknowledged, and the lost logs. */
byte acknowledged[WRITES];
byte losses;
hidden byte i, j, k, kept, set;

/* Replies to the writes that have a quorum, and checks the properties. */
inline check() {
  for (i : 0 .. NODES - 1) {
    for (k : 0 .. WRITES - 1) {
      if
      :: IN(k, executed[i]) ->
         set = HAVING(i, BIT(k));
         if
         :: IS_QUORUM(i, set) -> acknowledged[k] = version[i]; executed[i] = executed[i] & ~BIT(k)
         :: else
         fi
      :: else
      fi
    }
  };
  for (i : 0 .. NODES - 1) {
    kept = (losses <= 1 -> 255 : 0);
    for (j : 0 .. NODES - 1) {
      kept = kept | (IN(j, OWNERS(version[i])) -> log[j].writes : 0);
      assert(log[i].index == 0 || log[i].term != log[j].term || log[i].index != log[j].index ||
        log[i].state == DAMAGED || log[j].state == DAMAGED || log[i].writes == log[j].writes)
    };
    for (k : 0 .. WRITES - 1) {
      assert(role[i] != LEADING || acknowledged[k] == 0 || acknowledged[k] > version[i] ||
        IN(k, history[i].writes) || !IN(k, kept))
    }
  };
  skip
}

inline forget(n) {
  role[n] = FOLLOWING;
  answered[n] = 0;
  complete[n] = 0;
  executed[n] = 0;
  promised[n] = false;
  ERASE(history[n]);
  ERASE(merged[n]);
  for (i : 0 .. NODES - 1) {
    LOGGED(n, i) = 0;
    claimant[i] = (claimant[i] == n -> NOBODY : claimant[i])
  };
  claimant[n] = NOBODY
}

inline step_down(n) {
  if :: role[n] == LEADING -> ASSIGN(log[n], history[n]) :: else fi;
  forget(n)
}

inline restart(n) {
  forget(n);
#ifdef UNSAVED
  version[n] = 1;
#endif
#ifndef FORGET
  must_advance[n] = IS_MIGRATING(version[n]) && master[version[n]] == n;
#endif
  check()
}

inline learn(n, v) {
  if :: version[n] < v -> version[n] = v; must_advance[n] = false; promised[n] = false :: else fi
}

#if defined(EMPTY)
#define COUNTS(copy) (copy.state != TRUNCATED_COPY)
#elif defined(TRUNCATED)
#define COUNTS(copy) (copy.state != PARTIAL)
#else
#define COUNTS(copy) (copy.state == COMPLETE)
#endif

inline answer(m, n) {
  answered[m] = answered[m] | BIT(n);
  complete[m] = complete[m] | (COUNTS(log[n]) << n);
  if
  :: log[n].state != DAMAGED && IS_LATER(log[n], history[m]) -> ASSIGN(history[m], log[n])
  :: log[n].state == DAMAGED && IS_LATER(log[n], merged[m]) ->
     merged[m].term = log[n].term; merged[m].index = log[n].index;
#ifdef NOMERGE
     merged[m].writes = log[n].writes
#endif
  :: else
  fi;
#if DAMAGES > 0 && !defined(NOMERGE)
  merged[m].writes = merged[m].writes | log[n].writes;
#endif
  history[m].state = COMPLETE
}

#ifdef FEW
#define HAS_ENOUGH(m) (complete[m] != 0)
#else
#define HAS_ENOUGH(m) (MAJORITY(complete[m]) || answered[m] == OWNERS(version[m]))
#endif

#ifdef WHOLEWINS
#define MUST_MERGE(m) (history[m].term == 0)
#else
#define MUST_MERGE(m) (!MAJORITY(complete[m]) && IS_LATER(merged[m], history[m]))
#endif

inline adopt(m) {
  if :: MUST_MERGE(m) -> history[m].writes = merged[m].writes :: else fi;
  if :: merged[m].term > history[m].term -> history[m].term = merged[m].term :: else fi;
  ERASE(merged[m]);
  k = version[m] * TERMS_PER_VERSION;
#ifndef SAMETERM
  k = (history[m].term >= k -> history[m].term + 1 : k);
#endif
  history[m].term = k;
  history[m].index = 0;
  role[m] = LEADING;
  answered[m] = 0;
  complete[m] = 0;
  check()
}

inline replicate(m, n) {
  ASSIGN(log[n], history[m]);
  LOGGED(m, n) = EVERYTHING(m);
  check()
}

#define TAKES_WRITES(m) IS_QUORUM(m, HAVING(m, NOOP))
#ifdef EARLYNOOP
#define MAY_SEND(m) true
#else
#define MAY_SEND(m) (LOGGED(m, m) != 0)
#endif
#ifdef EARLYPARTS
#define BEFORE_PARTS(m) NOOP
#else
#define BEFORE_PARTS(m) EVERYTHING(m)
#endif
#ifdef EARLYCONSENT
#define BEFORE_CONSENT(m) NOOP
#else
#define BEFORE_CONSENT(m) EVERYTHING(m)
#endif
#define MAY_TAKE_OVER(m, v) ((v) <= latest && master[v] == m && \
  ((v) > version[m] || ((v) == version[m] && role[m] == FOLLOWING && !must_advance[m])))
#define TAKE_OVER(m, v) d_step { MAY_TAKE_OVER(m, v) -> \
  step_down(m); learn(m, v); role[m] = CLAIMING; answer(m, m); check() }
/* The log loses the set of writes `lost`. */
#define DAMAGE(n, lost) d_step { damages < DAMAGES && syncing[n] && log[n].state != PARTIAL -> \
  damages++; losses++; log[n].writes = log[n].writes & ~(lost); log[n].state = DAMAGED; restart(n) }

proctype node(byte me) {
end:
  do
  :: d_step { latest < VERSIONS && IN(me, OWNERS(latest)) ->
       latest++; master[latest] = me; consented = false }
  :: d_step { latest < VERSIONS && consented && IN(me, TARGET) ->
       latest++; master[latest] = me; consented = false; committed = latest }
  :: TAKE_OVER(me, 1)
  :: TAKE_OVER(me, 2)
  :: TAKE_OVER(me, 3)
  :: TAKE_OVER(me, 4)
  /* A master needs no takeover if no version with another master can lie in between. */
  :: d_step { role[me] == LEADING && version[me] < latest && master[version[me] + 1] == me ->
       k = version[me] + 1; learn(me, k); check() }
  :: d_step { role[me] == CLAIMING && HAS_ENOUGH(me) -> adopt(me) }
  :: d_step { role[me] == LEADING && LOGGED(me, me) != EVERYTHING(me) -> replicate(me, me) }
  :: d_step { role[me] == LEADING && writes < WRITES && TAKES_WRITES(me) ->
       history[me].index++;
       history[me].writes = history[me].writes | BIT(writes);
       executed[me] = executed[me] | BIT(writes);
       writes++ }
  :: d_step { role[me] == LEADING && IS_MIGRATING(version[me]) && version[me] == latest &&
       TAKES_WRITES(me) && MAJORITY(HAVING(me, BEFORE_CONSENT(me)) & TARGET) ->
       promised[me] = true; consented = true }
  :: d_step { kills < KILLS -> kills++; restart(me) }
  :: d_step { wipes < WIPES && syncing[me] -> wipes++; losses++; ERASE(log[me]); restart(me) }
  :: DAMAGE(me, 0)
  :: DAMAGE(me, 1)
  :: DAMAGE(me, 2)
  :: d_step { outages < OUTAGES && syncing[me] ->
       outages++; syncing[me] = false; ASSIGN(synced[me], log[me]) }
  :: d_step { !syncing[me] ->
       losses++;
       ASSIGN(log[me], synced[me]);
       log[me].state = (log[me].state == COMPLETE -> TRUNCATED_COPY : log[me].state);
       ERASE(synced[me]);
       syncing[me] = true;
       restart(me) }
  od
}

/* What `me` does to `peer` as a successor or a master. */
proctype link(byte me, peer) {
end:
  do
  :: d_step { role[me] != FOLLOWING && version[peer] <= version[me] &&
       (IN(peer, OWNERS(version[me])) || (role[me] == LEADING && IS_MIGRATING(version[me]))) &&
       !IN(peer, answered[me]) && (claimant[peer] != me || (PARTS > parts && LOGGED(me, peer))) ->
       step_down(peer);
       learn(peer, version[me]);
       claimant[peer] = me;
       LOGGED(me, peer) = 0;
       if :: role[me] == CLAIMING -> answer(me, peer) :: else fi;
       check() }
  /* New entries, or a catch-up: both leave the follower with the master's history. */
  :: d_step { role[me] == LEADING && claimant[peer] == me && MAY_SEND(me) &&
       LOGGED(me, peer) != EVERYTHING(me) -> replicate(me, peer) }
  /* The first part of a copy in parts. The step above is the last. */
  :: d_step { role[me] == LEADING && claimant[peer] == me && LOGGED(me, peer) == 0 &&
       parts < PARTS && IS_QUORUM(me, HAVING(me, BEFORE_PARTS(me))) ->
       parts++;
       if :: log[peer].state != DAMAGED -> ERASE(log[peer]) :: else fi;
       check() }
  od
}

init {
  atomic {
    d_step {
      role[0] = LEADING;
      history[0].term = TERMS_PER_VERSION;
      history[0].state = COMPLETE;
      for (i : 0 .. NODES - 1) {
        version[i] = 1;
        claimant[i] = NOBODY;
        if
        :: IN(i, PREVIOUS) ->
           ASSIGN(log[i], history[0]); LOGGED(0, i) = NOOP; claimant[i] = (i == 0 -> NOBODY : 0)
        :: else
        fi
      };
      skip
    };
    byte m, n;
    for (m : 0 .. NODES - 1) {
      run node(m);
      for (n : 0 .. NODES - 1) {
        if :: m != n -> run link(m, n) :: else fi
      }
    }
  }
}
