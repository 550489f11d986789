/** Compares what a restarted broker serves with what it owes. It reports one anomaly, since the rest usually follow from that one. */
import type { TargetPromises } from '../../harness/target/target.js';
import type { Failure } from '../outcome/blame.js';
import type { Change } from '../trace/traced-disk.js';
import type { Served } from './clients.js';
import type { Debt } from './ledger.js';

export interface Symptom extends Failure {
  /** Whether a promised record is gone. */
  readonly isLoss?: boolean;
  /** Whether a node shows it whose own files were not damaged, though those of another were. */
  readonly hasSpread?: boolean;
  /** The name of its finding, if that is not made from the fault and the call site. */
  readonly finding?: string;
  /** The change that began the damage, if the check can tell. */
  readonly cause?: Change | undefined;
}

const wrong = (message: string): Symptom => ({ kind: 'correctness', message });

/** Compares the logs that the nodes serve, including the records that nobody is owed. */
export function divergenceOf(logs: readonly (readonly Served[])[]): Symptom | undefined {
  const seen = new Map<number, string>();
  for (const { identity, offset } of logs.flat()) {
    if (offset === undefined) continue;
    const other = seen.get(offset) ?? identity;
    if (other !== identity) return wrong(`at offset ${offset}, one node serves ${other} and another ${identity}`);
    seen.set(offset, identity);
  }
  return undefined;
}

export function symptomOf(served: readonly Served[], debt: Debt, promises: TargetPromises): Symptom | undefined {
  const { once = true, ordered = true } = promises;
  const sent = new Set(debt.sent);
  const invented = served.find(({ identity }) => !sent.has(identity));
  if (invented) {
    const isLoss = debt.owed.some(({ identity }) => invented.identity === `damaged ${identity}`);
    return { ...wrong(`the broker serves a record that was never sent (${invented.identity})`), isLoss };
  }
  const offsets = new Map(served.map(({ identity, offset }) => [identity, offset]));
  const lost = debt.owed.filter(({ identity }) => !offsets.has(identity));
  if (lost[0]) {
    const others = lost.length > 1 ? `, with ${lost.length - 1} more` : '';
    return { ...wrong(`${lost[0].identity} was ${lost[0].was} and is lost${others}`), isLoss: true };
  }
  const back = debt.settled.find((identity) => offsets.has(identity));
  if (back) return wrong(`${back} is delivered again, though the broker had confirmed its acknowledgement`);
  // A queue may deliver a message again, and out of order, whenever a client reconnects.
  if (!once || served[0]?.offset === undefined) return undefined;
  const copy = served.find(({ identity, offset }) => offsets.get(identity) !== offset);
  if (copy) return wrong(`${copy.identity} is stored twice, at ${copy.offset} and ${offsets.get(copy.identity)}`);
  const moved = debt.owed.find(({ identity, offset }) => offset !== undefined && offsets.get(identity) !== offset);
  if (moved) return wrong(`${moved.identity} has moved from offset ${moved.offset} to ${offsets.get(moved.identity)}`);
  const latest = new Map<string, number>();
  for (const { identity } of ordered ? served : []) {
    const [producer, sequence] = identity.split('-') as [string, string];
    const before = latest.get(producer) ?? -1;
    if (Number(sequence) < before) return wrong(`${identity} is stored after ${producer}-${before}`);
    latest.set(producer, Number(sequence));
  }
  return undefined;
}
