/*
 * One store's commit step (docs/internals/store.md, "Direct flush"): two logs, each flushed directly or journalled in any step, with a power
 * cut at any point, and recovery. It checks that recovery tells a torn tail from a lost one:
 *
 *   - A power cut alone loses no acknowledged batch, and nothing is reported as corrupted.
 *   - With LOSS, the disk also loses batches that it had stored. An acknowledged one is then reported, never cut off as torn.
 *
 * A log's batches are bits of a mask. Segment pages reach the disk at any time and in any order. A group that was written and not
 * fsynced survives whole or not at all, since it has a checksum. A direct flush syncs only the batches of its own run.
 *
 * EMBEDDED: the logs do not wait for their marks. BUG_*: planted bugs (runs.mjs).
 */
#define LOGS 2
#define BELOW(n) ((1 << (n)) - 1)
#define EACH(l) for (l : 0 .. LOGS - 1)

byte end[LOGS];       /* accepted */
byte acked[LOGS];
byte stored[LOGS];    /* mask: on disk in the segment */
byte copied[LOGS];    /* mask: on disk in the journal */
byte durable[LOGS];   /* where replay ends */

/* The writer's memory. */
mtype = { IDLE, SYNCING, WRITING, WRITTEN, ACKING };
mtype phase = IDLE;
byte taken[LOGS];     /* the step takes [acked, taken) */
bool direct[LOGS];
bool unsynced[LOGS];  /* its segment's fsync has not returned */
byte mark[LOGS];      /* that no durable group holds; 0: none */

byte l, b;

#define ALL_SYNCED (!unsynced[0] && !unsynced[1])
#define IS_JOURNALLED(l) (!direct[l] && taken[l] > acked[l])

/* The group is on disk: its marks, then its batches. */
inline replay_group() {
  EACH(l) {
    if
    :: mark[l] > 0 ->
      assert(mark[l] > durable[l]); durable[l] = mark[l]; mark[l] = 0;
#ifdef BUG_MARK_DROPS_COPIES
      copied[l] = 0
#endif
    :: else
    fi;
#ifdef BUG_SPLIT_LOG
    /* The first batch of a direct log is journalled, as if the choice were made per segment. */
    if
    :: direct[l] && taken[l] > acked[l] + 1 -> assert(durable[l] == acked[l])
    :: else
    fi;
#endif
    if
    :: IS_JOURNALLED(l) ->
      assert(durable[l] == acked[l]);
      copied[l] = copied[l] | (BELOW(taken[l]) & ~BELOW(acked[l]));
      durable[l] = taken[l]
    :: else
    fi
  }
  l = 0
}

inline recover() {
  EACH(l) {
    stored[l] = stored[l] | copied[l];
    b = durable[l];
    do
    :: b < ENTRIES && (stored[l] & (1 << b)) -> b++
    :: else -> break
    od;
    printf("log %d: acknowledged %d, durable mark %d, recovered %d\n", l, acked[l], durable[l], b);
    assert(b >= acked[l]);
#ifndef LOSS
    assert((stored[l] & BELOW(b)) == BELOW(b));
#endif
    /* What was kept is fsynced, and what is reported is repaired. */
    stored[l] = BELOW(b);
    end[l] = b; acked[l] = b; taken[l] = b; durable[l] = b;
    copied[l] = 0; mark[l] = 0; direct[l] = false; unsynced[l] = false
  }
  phase = IDLE; l = 0; b = 0
}

inline log_step(n) {
  if
  :: end[n] < ENTRIES -> end[n]++; printf("log %d appends batch %d\n", n, end[n] - 1)
  :: end[n] > 0 ->
    b = 0;
    do
    :: b + 1 < end[n] -> b++
    :: break
    od;
    if
    :: stored[n] = stored[n] | (1 << b); printf("log %d: batch %d is written back\n", n, b)
#ifdef LOSS
    :: stored[n] = stored[n] & ~(1 << b); printf("log %d: the disk loses batch %d\n", n, b)
#endif
    fi;
    b = 0
  :: unsynced[n] ->
    stored[n] = stored[n] | (BELOW(taken[n]) & ~BELOW(acked[n]));
    unsynced[n] = false;
    printf("log %d: its batches of the run are fsynced\n", n)
  fi
}

active proctype store() {
  do
  :: atomic { log_step(0) }
  :: atomic { log_step(1) }
  :: atomic {
      phase == IDLE ->
      EACH(l) {
        taken[l] = end[l];
        if
        :: taken[l] > acked[l] -> direct[l] = true; printf("log %d is flushed directly up to %d\n", l, taken[l])
        :: direct[l] = false
        fi;
        unsynced[l] = direct[l]
      }
      l = 0;
      phase = SYNCING
    }
  :: atomic {
#ifdef BUG_MARK_BESIDE_DATA
      phase == SYNCING ->
#else
      phase == SYNCING && ALL_SYNCED ->
#endif
      EACH(l) { mark[l] = (direct[l] -> taken[l] : mark[l]) }
      l = 0;
      if
      :: phase = WRITING
#ifdef EMBEDDED
#ifdef BUG_JOURNALLED_NOT_AWAITED
      :: phase = ACKING
#else
      :: !IS_JOURNALLED(0) && !IS_JOURNALLED(1) -> phase = ACKING
#endif
#endif
      fi
    }
  :: atomic {
      /* A directory could not be opened: the whole run is journalled, although other segments of it may have been fsynced. */
      phase == SYNCING && !ALL_SYNCED ->
      EACH(l) { direct[l] = false; unsynced[l] = false }
      l = 0;
      printf("the run falls back to the journal\n")
    }
  :: atomic { phase == WRITING -> phase = WRITTEN; printf("the group is written\n") }
  :: atomic { phase == WRITTEN -> replay_group(); phase = ACKING; printf("the group is fsynced\n") }
  :: atomic {
      phase == ACKING && ALL_SYNCED ->
      EACH(l) { acked[l] = taken[l] }
      l = 0;
      phase = IDLE;
      printf("acknowledged\n")
    }
  :: atomic {
      printf("power cut\n");
      if
      :: phase == WRITTEN -> replay_group()
      :: true
      fi;
      recover()
    }
  od
}
