/** Bugs planted in the defenses against nodes that half work. The table has the form of store-mutants.mjs. */
const killer = { seeds: [1, 40], workload: 'health' };
const REPORTS = 'src/cluster/health/peer-reports.ts';
const COMMITS = 'src/cluster/health/commit-watch.ts';
const PROGRESS = 'src/cluster/wire/data-progress.ts';

export const healthMutants = [
  {
    name: 'stuck-connection-kept',
    says: 'a data connection without progress is never replaced',
    file: PROGRESS,
    changes: [['const STUCK_CHECKS = 5;', 'const STUCK_CHECKS = 5000;']],
    killer,
  },
  {
    name: 'slow-link-counts-as-stuck',
    says: 'a data connection with a backlog is replaced, although it delivers',
    file: PROGRESS,
    changes: [[' && receivedBytes === this.#receivedBytes;', ';']],
    killer,
  },
  {
    name: 'stalled-leader-stays',
    says: 'a leader that cannot commit for an unknown cause keeps leading',
    file: COMMITS,
    changes: [["this.stuck.set(replica, { cause: 'stalled', checks: limitChecks });", '']],
    killer,
  },
  {
    name: 'slow-link-deposes-leader',
    says: 'a leader steps aside while a slow link delivers a large batch',
    file: REPORTS,
    changes: [['{ works, isDraining,', "{ works, isDraining: isDraining === 'never',"]],
    killer,
  },
  {
    name: 'outdated-rules-admit',
    says: 'a node that cannot apply an access change keeps admitting clients',
    file: 'src/cluster/health/access-lag.ts',
    changes: [['return this.#checks >= this.#limitChecks;', 'return this.#checks >= 1000 * this.#limitChecks;']],
    killer,
  },
  {
    name: 'listener-stays-closed',
    says: 'a listener is not reopened when its node has recovered',
    file: 'src/listener/listener.ts',
    changes: [['await this.#openPort(this.#port);', '']],
    killer,
  },
  {
    name: 'stop-always-allowed',
    says: 'a node may be stopped although the remaining replicas cannot serve',
    file: 'src/cluster/stop-verdict.ts',
    changes: [['canStop: reasons.length === 0', 'canStop: reasons.length >= 0']],
    killer,
  },
  {
    name: 'stop-ignores-outgoing',
    says: 'a stop during a move counts only the new voters',
    file: 'src/cluster/stop-verdict.ts',
    changes: [['[voters, outgoing]', '[voters]']],
    killer: { files: ['test/cluster/health/node-health.test.ts'], test: 'outgoing voters' },
  },
  {
    name: 'stop-trusts-deposed-leader',
    says: 'a stop is allowed on the word of a leader of an earlier term',
    file: 'src/cluster/stop-verdict.ts',
    changes: [['term === latest', 'term <= latest']],
    killer: { files: ['test/cluster/health/node-health.test.ts'], test: 'outgoing voters' },
  },
  {
    name: 'ready-while-behind',
    says: 'a node is ready as soon as it knows its leaders',
    file: 'src/cluster/health/catch-up.ts',
    changes: [['inSyncReplicas.includes(self.id)', 'inSyncReplicas.length > 0']],
    killer: { files: ['test/cluster/health/catch-up.test.ts'], test: 'after a restart' },
  },
];
