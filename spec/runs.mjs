/**
 * What `npm run test:long -- spec` asks the model checker: claims that must hold in every state, and controls, which must be refuted
 * with a counterexample. A planted bug shows that the claim would notice; a refuted promise, that the contract does not
 * promise too little.
 */
const ALWAYS = ['timeout', 'vote', 'election', 'append', 'contact', 'replicate', 'truncation', 'commit', 'power-cut'];
const FORGETFUL = [...ALWAYS, 'forgetful-vote', 'clear'];

const claim = (name, says, flags, terms, entries, more = {}) => {
  const reaches = flags.includes('SYNC') ? ALWAYS : FORGETFUL;
  return { name, says, flags, terms, entries, refuted: false, big: false, reaches, ...more };
};
const control = (name, says, flags, terms, entries, more = {}) => {
  return { name, says, flags, terms, entries, refuted: true, big: false, reaches: [], ...more };
};
const big = { big: true };
const flush = { model: 'flush.pml', reaches: [] };
const takeover = { model: 'takeover.pml', reaches: [] };
const RECOVERED = ['receiver-final', 'recovered-commit', 'truncation', 'deletion'];
const recovery = { model: 'recovery.pml', reaches: [...RECOVERED, 'partner-attempt', 'refill'] };
const recoveryBug = (name, says, bug) => control(name, says, [bug, 'ATTEMPTS=2', 'FAULTS=1'], 1, 1, recovery);
const tier = { model: 'tier.pml', reaches: [] };

/** @type {readonly { name: string, says: string, flags: string[], terms: number, entries: number, refuted: boolean, big: boolean, reaches: string[], model?: string }[]} */
export const runs = [
  claim('sync', 'acks all, flush sync', ['SYNC'], 2, 2),
  claim('sync-cursors', 'the same with accepted, written and durable kept apart', ['SYNC', 'CURSORS'], 2, 2),
  claim('async', 'acks all, flush async, replicas that forget', [], 2, 2),
  claim('async-cursors', 'the same with accepted, written and durable kept apart', ['CURSORS'], 2, 1),
  claim('async-late', 'the same, and appends arrive after their leader has stopped', ['LATE'], 2, 2),
  claim(
    'async-marks',
    'the same, and replicas mark themselves; the led term survives kill -9',
    ['MARK', 'LED_DURABLE'],
    2,
    2,
  ),
  claim('led-kept', 'the led term outlives kill -9 and forgetting', ['LED_DURABLE', 'LED_KEPT'], 3, 1),
  claim('forgot-now', 'a leader counts who forgot in its own term', ['FORGOT_NOW', 'MARK'], 3, 1),
  claim('async-3-epochs', 'three epochs', [], 3, 1, { reaches: FORGETFUL }),
  claim('sync-big', 'acks all, flush sync', ['SYNC'], 3, 2, big),
  claim('async-big', 'acks all, flush async', [], 3, 2, big),
  claim('async-4-epochs', 'four epochs', [], 4, 1, big),
  claim('async-cursors-big', 'accepted, written and durable kept apart', ['CURSORS'], 2, 2, big),
  claim('async-3-entries', 'three entries', [], 2, 3, big),

  control('no-rule', 'a power cut under relaxed flush, and nobody is forgetful', ['BUG_NO_RULE'], 2, 2),
  control('flag-not-durable', 'the flag is gone after another restart', ['BUG_FLAG_NOT_DURABLE'], 2, 2),
  control('forgetful-acks', 'acknowledgements of forgetful replicas count', ['BUG_FORGETFUL_ACKS'], 3, 1),
  control('commit-clears', 'the commit index, not the log end, clears the flag', ['BUG_GOAL_COMMITTED'], 3, 1),
  control(
    'old-report-clears',
    'incarnations are ignored: a log end from before the restart clears',
    ['BUG_OLD_REPORT'],
    2,
    2,
  ),
  control(
    'any-former-leader',
    'a forgetful replica votes for a leader of any term',
    ['BUG_VOTE_ANY_FORMER_LEADER'],
    3,
    1,
  ),
  control('forgetful-compares', 'a forgetful replica votes by comparing logs', ['BUG_FORGETFUL_COMPARES'], 2, 2),
  control('figure-8', 'an older epoch is committed by count', ['SYNC', 'STEADY', 'BUG_OLDER_EPOCH'], 4, 1),
  control('written-counts', 'under flush sync, replicas count by what is written', ['SYNC', 'BUG_COUNT_WRITTEN'], 2, 2),
  control('no-comparison', 'votes without comparing logs', ['SYNC', 'BUG_NO_COMPARISON'], 2, 2),
  control('vote-twice', 'two votes in one term', ['SYNC', 'BUG_VOTE_TWICE'], 2, 2),

  control('acks-1-sync', 'acks 1, flush sync: it is lost if the leader is replaced', ['SYNC', 'ACKS_1'], 2, 2),
  control('acks-1-async', 'acks 1, flush async: the same, without a sync', ['ACKS_1'], 2, 2),
  control('async-all-cut', 'acks all, flush async: a power cut of a majority takes it from every log', ['HELD'], 2, 2),

  claim('flush', 'direct flush: a power cut loses and damages nothing', [], 1, 3, flush),
  claim('flush-embedded', 'the same if marks ride in a later group', ['EMBEDDED'], 1, 3, flush),
  claim('flush-loss', 'a replica never takes a lost tail for a torn one', ['LOSS'], 1, 3, flush),
  control('mark-rides', 'it would if its marks rode in a later group', ['LOSS', 'EMBEDDED'], 1, 2, flush),
  control('mark-beside-data', 'marks are written while segments are fsynced', ['BUG_MARK_BESIDE_DATA'], 1, 2, flush),
  control(
    'mark-drops-copies',
    'replay skips the journalled batches before a mark',
    ['BUG_MARK_DROPS_COPIES'],
    1,
    2,
    flush,
  ),
  control('split-log', 'one log goes both ways in one run', ['BUG_SPLIT_LOG'], 1, 2, flush),
  control(
    'journalled-not-awaited',
    'a run is acknowledged before its journalled part is on disk',
    ['EMBEDDED', 'BUG_JOURNALLED_NOT_AWAITED'],
    1,
    2,
    flush,
  ),

  claim('recovery', 'a pair replaces a voter: one history, on two copies', ['ATTEMPTS=2', 'FAULTS=1'], 1, 1, recovery),
  claim('recovery-2-terms', 'one attempt, with two elections before and after it', ['ATTEMPTS=1', 'FAULTS=1'], 2, 1, {
    ...recovery,
    reaches: RECOVERED,
  }),
  claim('recovery-2-faults', 'the same with two faults', ['ATTEMPTS=2', 'FAULTS=2'], 1, 1, { ...recovery, ...big }),
  recoveryBug('commit-alone', 'the survivor commits before its refill, as in 0.4.0', 'BUG_COMMIT_ALONE'),
  recoveryBug('delete-on-placement', 'a placement is reason enough to delete, as in 0.4.0', 'BUG_DELETE_ON_PLACEMENT'),
  recoveryBug('fence-supersedes', 'an unused fence strands intact logs, as in 0.4.0', 'BUG_FENCE_SUPERSEDES'),
  recoveryBug('provisional-commits', 'a copy commits before it is confirmed', 'BUG_PROVISIONAL_COMMITS'),
  recoveryBug('confirm-early', 'an attempt is confirmed before its copy ends', 'BUG_CONFIRM_EARLY'),
  recoveryBug('confirm-overtaken', 'a replaced attempt is confirmed', 'BUG_CONFIRM_OVERTAKEN'),
  recoveryBug('superseded-survivor', 'the former partner recovers after a confirmation', 'BUG_SUPERSEDED_SURVIVOR'),
  recoveryBug('proof-unread', 'a member vouches for a copy that it has not read', 'BUG_PROOF_UNREAD'),

  claim('takeover-pair', 'one of two voters continues alone: nothing committed is lost', ['PAIR'], 3, 3, takeover),
  claim('takeover', 'one of three does: the other two never commit again', [], 2, 2, takeover),
  control('survivor-abstains', 'one of two that has lost data', ['PAIR', 'BUG_ABSTAINING_SURVIVOR'], 1, 1, takeover),
  control('pair-unfenced', 'each of two continues alone', ['PAIR', 'BUG_PAIR_UNFENCED'], 1, 1, takeover),
  control('no-fence', 'one of three continues without a fence', ['BUG_NO_FENCE'], 1, 1, takeover),
  control('no-wait', 'returning replicas elect before they read the controller', ['BUG_NO_WAIT'], 1, 1, takeover),
  control('majority-witnesses', 'answers of a majority end that wait', ['BUG_MAJORITY_WITNESSES'], 1, 1, takeover),
  control('any-witness', 'an answer from the new history counts', ['BUG_ANY_WITNESS'], 1, 1, takeover),
  control('needs-controller', 'voters that are all up need no controller', ['NEEDS_CONTROLLER'], 1, 1, takeover),
  control('fence-resumed', 'a survivor that has forgotten its fence answers the others', ['RESUMED'], 1, 1, takeover),
  control('fence-by-term', "the fence checks a candidate's term, not its log", ['BUG_FENCE_BY_TERM'], 1, 1, takeover),
  control('fence-running', 'replicas that are cut off and still run are not fenced', ['RUNNING'], 1, 1, takeover),
  control('takeover-loses', 'one of three may lack committed records', ['LOSSLESS'], 1, 1, takeover),

  claim('tier', 'tiered storage: every record is on the disks or in a recorded object', [], 2, 2, tier),
  claim('tier-3-terms', 'the same with two deposed leaders', [], 3, 1, tier),
  claim('tier-unclean', 'the same after an unclean recovery from a lagging or moved replica', ['UNCLEAN'], 2, 1, tier),
  claim('tier-lossy', 'the same with a store that loses objects', ['LOSSY'], 2, 1, tier),
  control('collect-unsynced', 'collection waits for no replica', ['UNCLEAN', 'BUG_COLLECT_UNSYNCED'], 1, 1, tier),
  control('no-start-note', 'collection leaves no start note', ['UNCLEAN', 'BUG_NO_START_NOTE'], 1, 1, tier),
  control('delete-unseen', 'local segments go without a look at the store', ['LOSSY', 'BUG_DELETE_UNSEEN'], 1, 1, tier),
  control(
    'delete-unrecorded',
    'local segments go before their upload is recorded',
    ['BUG_DELETE_UNRECORDED'],
    1,
    1,
    tier,
  ),
  control('record-failed-put', 'an upload is recorded without its reply', ['BUG_RECORD_FAILED_PUT'], 1, 1, tier),
  control(
    'collect-later-terms',
    "a deposed leader collects its successor's objects",
    ['BUG_COLLECT_LATER_TERMS'],
    2,
    1,
    tier,
  ),
  control('collect-early', 'a new leader collects before its first commit', ['BUG_COLLECT_EARLY'], 2, 1, tier),
  control('collect-meanwhile', 'a leader collects during its own upload', ['BUG_COLLECT_MEANWHILE'], 1, 1, tier),
];
