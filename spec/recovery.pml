/*
 * Recovery of a pair of replicas, with the refill and the deletion (docs/internals/recovery.md).
 *
 * Nodes 0 and 1 are the voters, and node 2 is spare. A node whose log holds everything may begin an attempt at any time, even while its
 * partner leads or runs an attempt of its own. Either other node may be the receiver. Nodes restart freely, and up to FAULTS times one
 * loses its disk or has its first record corrupted.
 *
 * Checked:
 *   One history   Of any two committed logs, one continues the other. No committed entry is truncated, and no epoch has two authors.
 *   Commits       An entry commits on two copies, less those that a fault took after they were reported.
 *   Deletions     A deletion leaves two intact copies, less those that a fault took while the proofs were gathered.
 *   No dead end   Each of the last confirmed voters that still has its disk may begin an attempt, and has every committed entry.
 *
 * Simplifications:
 *   - Each epoch has one entry, so a log is a set of epochs. An attempt's two epochs are one. An election is one step, and every write
 *     is durable; replication.pml checks the finer steps.
 *   - A node that is down or cut off is one that takes no step.
 *   - The controller is linearizable. A compare-and-set reads its present state; other steps act on what was once true.
 *   - No message is dropped at the fence, and no election waits for the controller. That only adds behaviors, and a pair needs neither
 *     rule. takeover.pml checks both for three voters.
 */
#define N 3
#define bit(n) (1 << (n))
#define has(set, n) (((set) & bit(n)) != 0)
#define isSubset(a, b) (((a) & ~(b)) == 0)

/* Attempt a owns SPAN epochs: the provisional one, a final one for each voter, and TERMS for elections. "Attempt" 0 founded the pair. */
#define SPAN (3 + TERMS)
#define provisionalEpoch(a) ((a) * SPAN)
#define lastFinalEpoch(a) ((a) * SPAN + 2)
#define attemptOf(epoch) ((epoch) / SPAN)
#define isProvisional(epoch) ((epoch) % SPAN == 0)
#define FIRST_RECORD lastFinalEpoch(0)

typedef Replica {
  int log;
  byte lastEpoch;
  byte term;
  bool abstains;
  bool isCorrupted;
  /* A restart clears the rest. */
  bool leads;
  bool isAcknowledged;
  byte granted;
  /* While it gathers proofs: the attempt whose voters it asks, those that have answered, and the faults since it began. */
  byte placement;
  byte proofs;
  byte faultsSince
};
Replica r[N];

/* A new disk is a new member. So a lost disk leaves `members`, whose quorum remains two. */
typedef Attempt {
  byte survivor;
  byte members;
  bool isConfirmed
};
Attempt attempt[ATTEMPTS + 1];
byte lastBegun;
byte lastConfirmed;

int committed;
int usedEpochs;
byte faults;
/* Scratch values, which are 0 between steps. */
byte k;
int next;

#define isEmpty(i) (r[i].log == 0)
#define lastAttempt(i) attemptOf(r[i].lastEpoch)
#define isMemberAt(i, j) has(attempt[lastAttempt(i)].members, j)
#define holds(i, entries) (isSubset(entries, r[i].log) && !r[i].isCorrupted)
#define copies(entries) (holds(0, entries) + holds(1, entries) + holds(2, entries))

#ifdef BUG_FENCE_SUPERSEDES
#define fence lastBegun
#else
#define fence lastConfirmed
#endif
#define hasEntryOf(i, a) ((r[i].log >> provisionalEpoch(a)) % bit(SPAN) != 0)
#define isVoterOf(i, a) (hasEntryOf(i, a) && has(attempt[a].members, i) && !r[i].abstains)
#ifdef BUG_SUPERSEDED_SURVIVOR
#define holdsEverything(i) (isVoterOf(i, fence) || isVoterOf(i, 0))
#else
#define holdsEverything(i) isVoterOf(i, fence)
#endif
#define canGoOn(i) (!has(attempt[lastConfirmed].members, i) || (holdsEverything(i) && isSubset(committed, r[i].log)))

#ifdef BUG_COMMIT_ALONE
#define mayCommit(i) (r[i].isAcknowledged || isProvisional(r[i].term))
#elif defined(BUG_PROVISIONAL_COMMITS)
#define mayCommit(i) r[i].isAcknowledged
#else
#define mayCommit(i) (r[i].isAcknowledged && !isProvisional(r[i].term))
#endif
#ifdef BUG_CONFIRM_EARLY
#define isCopied(i) true
#else
#define isCopied(i) r[i].isAcknowledged
#endif
#ifdef BUG_CONFIRM_OVERTAKEN
#define isStored(a) true
#else
#define isStored(a) (a == lastBegun)
#endif
#ifdef BUG_DELETE_ON_PLACEMENT
#define hasEvidence(i) true
#else
#define hasEvidence(i) (has(r[i].proofs, 0) + has(r[i].proofs, 1) + has(r[i].proofs, 2) == 2)
#endif
#ifdef BUG_PROOF_UNREAD
#define readsIntact(j) true
#else
#define readsIntact(j) (!r[j].isCorrupted)
#endif

/* The runner requires each of these steps to occur. */
#ifdef COUNT
c_decl {
  enum { PARTNER_ATTEMPT, RECEIVER_FINAL, RECOVERED_COMMIT, TRUNCATION, DELETION, REFILL, KINDS };
  static const char *kinds[] = { "partner-attempt", "receiver-final", "recovered-commit", "truncation", "deletion", "refill" };
  static unsigned long counts[KINDS];
  static void print_counts(void) {
    int kind;
    for (kind = 0; kind < KINDS; kind++) printf("count %s %lu\n", kinds[kind], counts[kind]);
  }
}
#define NOTE(kind, condition) if :: (condition) -> c_code { counts[kind]++; } :: else fi
#else
#define NOTE(kind, condition) skip
#endif

inline follow(n, newTerm) {
  r[n].term = (newTerm > r[n].term -> newTerm : r[n].term);
  r[n].leads = false;
  r[n].isAcknowledged = false
}

inline dropProofs(n) {
  r[n].placement = 0;
  r[n].proofs = 0;
  r[n].faultsSince = 0
}

inline restart(n) {
  follow(n, 0);
  dropProofs(n);
  r[n].granted = 0
}

inline append(n, epoch) {
  assert(epoch > r[n].lastEpoch && !has(usedEpochs, epoch));
  usedEpochs = usedEpochs | bit(epoch);
  r[n].log = r[n].log | bit(epoch);
  r[n].lastEpoch = epoch;
  dropProofs(n)
}

inline lead(n, epoch) {
  follow(n, epoch);
  append(n, r[n].term);
  r[n].leads = true
}

inline discard(n) {
  restart(n);
  r[n].log = 0;
  r[n].lastEpoch = 0;
  r[n].isCorrupted = false
}

inline countFault() {
  for (k : 0 .. N - 1) { r[k].faultsSince = r[k].faultsSince + (r[k].placement != 0) };
  k = 0;
  faults++
}

inline fail(i) {
  if
  :: d_step { r[i].leads || r[i].granted != 0 || r[i].placement != 0 -> printf("%d restarts\n", i); restart(i) }
  :: d_step {
       faults < FAULTS && !isEmpty(i) ->
       printf("%d loses its disk\n", i);
       discard(i);
       r[i].term = 0;
       r[i].abstains = false;
       for (k : 0 .. ATTEMPTS) { attempt[k].members = attempt[k].members & ~bit(i) };
       countFault()
     }
  :: d_step { faults < FAULTS && !isEmpty(i) -> printf("%d is corrupted, unnoticed\n", i); r[i].isCorrupted = true; countFault() }
  fi
}

inline alone(i) {
  if
  :: fail(i)
  :: d_step {
       r[i].granted != 0 && r[i].term < provisionalEpoch(r[i].granted) ->
       printf("%d appends the provisional configuration of attempt %d\n", i, r[i].granted);
       lead(i, provisionalEpoch(r[i].granted));
       r[i].granted = 0
     }
  :: d_step {
       r[i].leads && isProvisional(r[i].term) && isCopied(i) && isStored(lastAttempt(i)) ->
       printf("the controller confirms attempt %d\n", lastAttempt(i));
       lastConfirmed = lastAttempt(i);
       attempt[lastConfirmed].isConfirmed = true
     }
  :: d_step {
       isProvisional(r[i].lastEpoch) && attempt[lastAttempt(i)].isConfirmed && isMemberAt(i, i) && !r[i].abstains ->
       printf("%d appends the final configuration\n", i);
       NOTE(RECEIVER_FINAL, attempt[lastAttempt(i)].survivor != i);
       next = r[i].lastEpoch + (attempt[lastAttempt(i)].survivor == i -> 1 : 2);
       follow(i, lastFinalEpoch(lastAttempt(i)));
       append(i, next);
       next = 0
     }
  :: d_step {
       r[i].leads && mayCommit(i) && !isSubset(r[i].log, committed) ->
       printf("%d commits epoch %d\n", i, r[i].term);
       NOTE(RECOVERED_COMMIT, lastAttempt(i) == ATTEMPTS);
       assert(isSubset(committed, r[i].log));
       assert(copies(r[i].log) + faults >= 2);
       committed = r[i].log
     }
  :: d_step {
       !isEmpty(i) && !r[i].leads && r[i].placement != lastConfirmed && lastBegun == lastConfirmed &&
       !has(attempt[lastConfirmed].members, i) ->
       printf("%d reads a placement without itself\n", i);
       dropProofs(i);
       r[i].placement = lastConfirmed
     }
  :: d_step {
       r[i].placement != 0 && hasEvidence(i) ->
       printf("%d deletes its log\n", i);
       NOTE(DELETION, true);
       next = r[i].log & committed;
       assert(copies(next) - holds(i, next) + r[i].faultsSince >= 2);
       discard(i);
       r[i].abstains = true;
       next = 0
     }
  fi
}

inline between(i, j) {
  if
  :: d_step {
       lastBegun < ATTEMPTS && holdsEverything(i) ->
       NOTE(PARTNER_ATTEMPT, lastBegun != lastConfirmed && attempt[lastBegun].survivor != i);
       lastBegun++;
       printf("the controller grants attempt %d to %d, with receiver %d\n", lastBegun, i, j);
       attempt[lastBegun].survivor = i;
       attempt[lastBegun].members = bit(i) | bit(j);
       r[i].granted = lastBegun
     }
  :: d_step {
       !isProvisional(r[i].lastEpoch) && isMemberAt(i, i) && isMemberAt(i, j) && !r[i].abstains && !r[j].abstains &&
       r[i].term >= r[j].term && r[i].lastEpoch >= r[j].lastEpoch && attemptOf(r[i].term + 1) == attemptOf(r[i].term) ->
       printf("%d elects %d in term %d\n", j, i, r[i].term + 1);
       lead(i, r[i].term + 1);
       follow(j, r[i].term)
     }
  :: d_step { r[i].leads && isMemberAt(i, j) && r[i].term > r[j].term -> printf("%d hears leader %d\n", j, i); follow(j, r[i].term) }
  /* One entry at a time, so that a copy can be interrupted. The entry replaces whatever conflicts with it. */
  :: d_step {
       r[i].leads && isMemberAt(i, j) && r[i].term == r[j].term && !isSubset(r[i].log, r[j].log) &&
       !(r[i].isCorrupted && isEmpty(j)) ->
       k = 0;
       do
       :: has(r[i].log & ~r[j].log, k) -> break
       :: else -> k++
       od;
       printf("%d copies epoch %d from %d\n", j, k, i);
       next = r[i].log % bit(k + 1);
       NOTE(TRUNCATION, !isSubset(r[j].log, next));
       NOTE(REFILL, r[j].abstains && next == r[i].log);
       assert(isSubset(r[j].log & committed, next));
       r[j].log = next;
       r[j].lastEpoch = k;
       dropProofs(j);
       r[i].isAcknowledged = (next == r[i].log);
       r[j].abstains = r[j].abstains && !r[i].isAcknowledged;
       k = 0;
       next = 0
     }
  :: d_step {
       r[i].placement != 0 && has(attempt[r[i].placement].members, j) && isMemberAt(j, j) && !r[j].abstains &&
       has(r[j].log & committed, provisionalEpoch(r[i].placement)) && readsIntact(j) ->
       printf("%d proves its copy to %d\n", j, i);
       r[i].proofs = r[i].proofs | bit(j)
     }
  fi
}

active proctype group() {
  d_step {
#ifdef COUNT
    c_code { atexit(print_counts); };
#endif
    for (k : 0 .. 1) {
      r[k].log = bit(FIRST_RECORD);
      r[k].lastEpoch = FIRST_RECORD;
      r[k].term = FIRST_RECORD
    };
    k = 0;
    committed = bit(FIRST_RECORD);
    attempt[0].members = bit(0) | bit(1)
  };
  do
  :: alone(0)
  :: alone(1)
  :: alone(2)
  :: between(0, 1)
  :: between(1, 0)
  :: between(0, 2)
  :: between(2, 0)
  :: between(1, 2)
  :: between(2, 1)
  :: assert(canGoOn(0) && canGoOn(1) && canGoOn(2))
  od
}
