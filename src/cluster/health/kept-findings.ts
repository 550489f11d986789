/** Findings about logs that this node keeps, although it does not serve them. */
import type { ControlPlane } from '../control/control-plane.js';
import type { Doubt } from '../control/replica-release.js';
import { type Finding, found } from '../finding.js';
import type { Replica } from '../replica/replica.js';

export function keptFindings({ controller, history, release }: ControlPlane, replicas: readonly Replica[]): Finding[] {
  const givenUp: Replica[] = [];
  const unproven: Replica[] = [];
  for (const replica of replicas) {
    // While an attempt is under way, nothing is given up yet.
    if (controller.state.fences.of(replica.log)?.attempt !== undefined) continue;
    const doubt = release.doubtOf(replica);
    if (doubt?.kind === 'other-history' || history.protects(replica)) givenUp.push(replica);
    else if (doubt !== undefined) unproven.push(replica);
  }
  const doubt = unproven[0] && release.doubtOf(unproven[0]);
  return [
    ...awaitingConsent(
      'replicas-fenced',
      replicas.filter(({ isFenced }) => isFenced),
    ),
    ...awaitingConsent('records-given-up', givenUp),
    ...found(
      'replicas-kept',
      unproven.map(({ name }) => name),
      { detail: doubt ? describeDoubt(doubt) : '' },
    ),
  ];
}

/** A topic's setting affects less than the node's, but the logs of state machines are not reopened for it. */
function awaitingConsent(code: 'replicas-fenced' | 'records-given-up', replicas: readonly Replica[]): Finding[] {
  const topic = replicas.find(({ isMachine }) => !isMachine)?.log.topic;
  const command = ['topic', 'alter', `${topic}:uncleanRecovery=longest-log`];
  return found(
    code,
    replicas.map(({ name }) => name),
    {
      mayLose: 'the records that only this replica has',
      ...(topic === undefined
        ? { action: 'configure', detail: 'restart this node with --unclean-recovery longest-log' }
        : { command, detail: `run "varve ${command.join(' ')}"` }),
    },
  );
}

function describeDoubt(doubt: Doubt): string {
  switch (doubt.kind) {
    case 'recovering':
      return 'a recovery has not restored the number of replicas yet';
    case 'fewer-disks':
      return 'the new replicas are on fewer disks than before. Spread them with "varve partition move"';
    case 'no-controller':
      return 'the controller does not answer';
    case 'other-history':
      return 'they lack some of these records';
    case 'changed':
      return 'the local replica is busy';
    case 'unreachable':
      return `node ${doubt.node} does not answer`;
    case 'missing':
    case 'behind':
    case 'corrupted':
      return `the copy of node ${doubt.node} is ${doubt.kind}`;
  }
}
