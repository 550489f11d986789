/*
 * The direct takeover, the fence, and elections without the controller (docs/internals/recovery.md). recovery.pml has the attempts.
 *
 * Replica 0 survives. In a takeover it appends an entry of a much later term, which makes it the only voter. The other replicas stop
 * and return at any time, with their disks.
 *
 *   PAIR      Two voters. The survivor takes over whenever it likes, even while the other one leads, unless it has lost data.
 *             The other one may try the same; the controller grants only the first fence.
 *   default   Three voters. The controller first commits a fence, while the other two are down. A replica that has started is not
 *             elected until it has read the controller's state, or every other voter has answered it from the old history.
 *   RESUMED   The survivor may restart between the fence and its takeover, and go on under that fence. This is refuted: meanwhile
 *             it can answer the other two, which then run cut off from the controller.
 *
 * Checked: whatever is committed after the takeover is in the survivor's log, so there is no second history. With PAIR, so is
 * everything that was committed before.
 *
 * An election is one step, and an append copies the leader's whole log; replication.pml checks the finer steps. Acknowledgements may
 * arrive late. The controller is one linearizable variable. The new replicas that follow are an ordinary membership change.
 */
#ifdef PAIR
#define N 2
#else
#define N 3
#endif
#define SLOTS (ENTRIES + 1)
#define FENCE (TERMS + 1)
/* Replicas that hear the survivor's term can campaign above it. */
#define LAST_TERM (isTakenOver -> FENCE + 1 : TERMS)

typedef Replica {
  byte term;
  byte log[SLOTS];
  byte end;
  byte acknowledged;
  bool leads;
  bool isDown;
  bool isCurrent;
  bool knowsFence;
  byte witnesses;
  bool abstains
};
Replica r[N];
byte committed[SLOTS];
bool isFenced;
/* Whether the process that asked for the fence still runs. */
bool isGranted;
bool isTakenOver;
bool hasRival;
byte k;

#define lastEpoch(i) (r[i].end == 0 -> 0 : r[i].log[r[i].end - 1])
#define upToDate(c, v) (lastEpoch(c) > lastEpoch(v) || (lastEpoch(c) == lastEpoch(v) && r[c].end >= r[v].end))
#define areUp(i, j) (!r[i].isDown && !r[j].isDown)
/* A replica that holds the takeover's entry knows that only the survivor votes. */
#define hasOldVoters(i) (lastEpoch(i) != FENCE)

#if defined(PAIR) || defined(BUG_NO_WAIT)
#define hasWaited(i) true
#elif defined(BUG_MAJORITY_WITNESSES)
#define hasWaited(i) (r[i].isCurrent || r[i].witnesses != 0)
#else
#define hasWaited(i) (r[i].isCurrent || (r[i].witnesses | (1 << i)) == (1 << N) - 1)
#endif
#ifdef BUG_ANY_WITNESS
#define isOfOldHistory(j) true
#else
#define isOfOldHistory(j) (r[j].term < FENCE)
#endif
#ifdef BUG_FENCE_BY_TERM
#define admits(i, c) (!r[i].knowsFence || r[c].term + 1 >= FENCE)
#else
#define admits(i, c) (!r[i].knowsFence || lastEpoch(c) >= FENCE)
#endif

#ifdef BUG_NO_FENCE
#define mayTakeOver true
#elif defined(BUG_ABSTAINING_SURVIVOR)
#define mayTakeOver mayRaiseFence
#elif defined(PAIR)
#define mayTakeOver (!r[0].abstains && mayRaiseFence)
#elif defined(RESUMED)
#define mayTakeOver r[0].knowsFence
#else
#define mayTakeOver isGranted
#endif
#ifdef BUG_PAIR_UNFENCED
#define mayRaiseFence true
#else
#define mayRaiseFence (!isFenced)
#endif
#ifdef RUNNING
#define mayFence (!r[0].leads)
#else
#define mayFence (!r[0].leads && r[1].isDown && r[2].isDown)
#endif

#define follow(i, t) r[i].term = t; r[i].leads = false; r[i].acknowledged = 0

inline alone(i) {
  if
  :: d_step {
       !r[i].isDown ->
       follow(i, r[i].term);
       r[i].isDown = true;
       r[i].isCurrent = false;
       r[i].knowsFence = false;
       r[i].witnesses = 0;
       isGranted = isGranted && i != 0;
       printf("%d stops\n", i)
     }
  :: d_step { r[i].isDown -> r[i].isDown = false; printf("%d starts\n", i) }
  :: d_step { !r[i].isDown -> r[i].isCurrent = true; r[i].witnesses = 0; r[i].knowsFence = isFenced; printf("%d reads the controller\n", i) }
  :: d_step { r[i].leads && r[i].end < ENTRIES -> r[i].log[r[i].end] = r[i].term; r[i].end++; printf("%d appends\n", i) }
  :: d_step {
       r[i].acknowledged > 0 && r[i].log[r[i].acknowledged - 1] == r[i].term ->
       printf("%d commits %d entries\n", i, r[i].acknowledged);
       for (k : 0 .. r[i].acknowledged - 1) {
         committed[k] = r[i].log[k];
         assert(!isTakenOver || r[0].log[k] == committed[k])
       };
       k = 0
     }
  fi
}

/* Of two or three voters, any two are a majority. */
inline between(i, j) {
  if
  :: d_step {
       areUp(i, j) && hasOldVoters(i) && r[i].term < LAST_TERM && r[j].term <= r[i].term && r[i].term + 1 != FENCE &&
       hasWaited(i) && admits(i, i) && admits(j, i) && upToDate(i, j) && !r[i].abstains && !r[j].abstains ->
       follow(i, r[i].term + 1);
       follow(j, r[i].term);
       r[i].leads = true;
       printf("%d elects %d in term %d\n", j, i, r[i].term);
#ifdef NEEDS_CONTROLLER
       assert(r[0].isCurrent || r[1].isCurrent || r[2].isCurrent)
#endif
     }
  :: d_step {
       areUp(i, j) && !hasWaited(i) && admits(j, i) && isOfOldHistory(j) ->
       r[i].witnesses = r[i].witnesses | (1 << j);
       printf("%d answers a pre-vote of %d\n", j, i)
     }
  :: d_step { areUp(i, j) && r[i].term > r[j].term -> follow(j, r[i].term); printf("%d hears the term of %d\n", j, i) }
  :: d_step {
       areUp(i, j) && r[i].leads && r[i].term >= r[j].term && (!r[j].knowsFence || r[i].term >= FENCE) ->
       printf("%d copies the log of %d\n", j, i);
       assert(j != 0 || !isTakenOver);
       follow(j, r[i].term);
       for (k : 0 .. SLOTS - 1) { r[j].log[k] = r[i].log[k] };
       k = 0;
       r[j].end = r[i].end;
       r[j].abstains = false;
       r[i].acknowledged = r[i].end
     }
  fi
}

active proctype group() {
  do
  :: alone(0)
  :: alone(1)
  :: between(0, 1)
  :: between(1, 0)
#ifdef PAIR
  :: d_step {
       r[0].isDown && !isTakenOver && r[0].end > 0 ->
       r[0].end--;
       r[0].log[r[0].end] = 0;
       r[0].abstains = true;
       printf("0 loses its last entry\n")
     }
  /* What follows is the same with the roles swapped, so only the grant is modeled. */
  :: d_step {
       !r[1].isDown && hasOldVoters(1) && mayRaiseFence ->
       printf("1 takes over\n");
       assert(!isTakenOver);
       isFenced = true;
       hasRival = true
     }
#else
  :: alone(2)
  :: between(0, 2)
  :: between(2, 0)
  :: between(1, 2)
  :: between(2, 1)
  :: d_step {
       mayFence && !r[0].isDown && !isTakenOver ->
       isFenced = true;
       isGranted = true;
       r[0].knowsFence = true;
       printf("the controller commits the fence\n")
     }
#endif
  :: d_step {
       !isTakenOver && !r[0].isDown && mayTakeOver ->
       printf("0 takes over\n");
#if defined(PAIR) || defined(LOSSLESS)
       for (k : 0 .. SLOTS - 1) { assert(committed[k] == 0 || committed[k] == r[0].log[k]) };
       k = 0;
#endif
#ifdef PAIR
       assert(!hasRival);
       isFenced = true;
#endif
       isTakenOver = true;
       follow(0, FENCE);
       r[0].log[r[0].end] = FENCE;
       r[0].end++;
       r[0].abstains = false;
       r[0].leads = true
     }
  od
}
