/** The stage `crash-states`: power cuts while idle, under load, during recoveries and during the first start. */
import { WINDOW_MS_MAX } from '../../harness/target/striker.js';
import type { TracedDisk } from '../trace/traced-disk.js';
import type { BrokerSubject } from './broker-subject.js';
import { unseenShare, worstOnExt4 } from './choice.js';
import { lossesOf, pendingAt } from './crash-state.js';
import { Explorer } from './explorer.js';
import { isPossibleOnExt4 } from './ext4.js';
import { type Grace, graceOf, SLACK_MS } from './ledger.js';
import { inTurns } from './lists.js';
import { SAMPLES, type StagesRun } from './stages-run.js';
import { isMapped, type Recording, type Scene } from './subject.js';
import { sceneOf, type Trial } from './trials.js';

/** A recovery and the first start get these shares of the states that the load gets. */
export const RECOVERY_SHARE = 1 / 5;
const START_SHARE = 1 / 10;

export async function crashStates(run: StagesRun, recording: Recording): Promise<void> {
  const { trials, subject } = run;
  const { endMs, readyMs } = recording;
  const { states, fileSystem, nodes } = subject.plan;
  const explorer = new Explorer(run);
  if (isMapped(recording)) reportUnseen(run, recording);
  if (recording.isStore) await killStore(run, recording);
  for (const crash of ['kill', 'power-cut'] as const) {
    const reason = await crashAtBound(run, recording, crash);
    if (reason !== undefined) run.giveWay('untested-bound', reason);
  }
  const idle = { fault: 'crash-states: a power cut while idle', recording, state: worstOnExt4(recording, endMs) };
  const isIdleSafe = (await trials.run(idle)) === 'passed';
  const passed = await explorer.explore({ fault: 'crash-states: a power cut under load', recording }, readyMs, states);
  // Recovery has the most to do after a torn write, or in the middle of a rare operation.
  const [torn, ...moreTorn] = inTurns([passed.get('torn') ?? [], passed.get('zeros')?.slice(0, 1) ?? []]).slice(
    0,
    SAMPLES,
  );
  for (const after of [torn, ...moreTorn, passed.get('nothing')?.[0], isIdleSafe ? idle : undefined]) {
    const again = after && (await recover(run, after));
    if (again && !moreTorn.includes(after)) await explorer.explore(again, 0, states * RECOVERY_SHARE);
  }
  await exploreKills(run, explorer, recording, torn);
  if (isMapped(recording))
    run.giveWay('mapped-files', 'a power cut after a restart on the unsynced data that a kill has left');
  else for (const trial of (passed.get('unsynced') ?? []).slice(0, SAMPLES)) await recoverInCache(run, trial);
  const losses = lossesOf(pendingAt(recording, readyMs).filter(({ data, durableMs }) => !data && durableMs > endMs));
  const state = { cutMs: endMs, losses };
  if (losses.length > 0 && (fileSystem !== 'ext4' || isPossibleOnExt4(state))) await trials.run({ ...idle, state });
  const start = {
    fault: 'crash-states: a power cut during the first start',
    recording: { ...recording, endMs: readyMs },
    isBeyondPromises: true,
  };
  // A user's check need not accept a store that was never created, and a cluster that was never formed may wait for its operator.
  if (nodes === 1 && !(await subject.check(sceneOf({ ...start, state: { cutMs: 0, losses: [] } })))) {
    await explorer.explore(start, 0, states * START_SHARE);
  } else run.giveWay('unreached', 'a power cut during the first start');
  if (explorer.untried > 0)
    run.giveWay('budget', `${explorer.untried} more groups of crash states; raise --states, or try other seeds`);
}

function reportUnseen(run: StagesRun, recording: Recording): void {
  const [path, ...more] = new Set(recording.disks.flatMap(({ mapped }) => [...mapped.values()]));
  const files = `${path}${more.length > 0 ? ` and ${more.length} more` : ''}`;
  run.giveWay(
    'mapped-files',
    `in the mapped ${files}: contents between two readings, an msync of too short a range, pages that a failed sync drops`,
  );
  const share = unseenShare(recording);
  const reason = `at ${Math.ceil(100 * share)}% of the acknowledgements, a mapped file had not been read during its last sync`;
  if (share > 1 / 2) run.giveWay('broken-trace', reason);
  else if (share > 0) run.giveWay('mapped-files', `some power cuts: ${reason}`);
}

/** Crashes as soon as the last record is older than the time that the setting may lose. @returns why that time stays untested */
async function crashAtBound(
  { subject, trials }: StagesRun,
  recording: Recording,
  crash: keyof Grace,
): Promise<string | undefined> {
  const grace = graceOf(subject.plan);
  if (grace[crash] === Infinity || grace['power-cut'] === 0) return undefined;
  const boundMs = Math.max(0, grace[crash] - SLACK_MS);
  const seconds = boundMs / 1000;
  if (boundMs > subject.plan.patienceMs)
    return `the setting may lose the last ${seconds} s; to wait that out, add --patience ${seconds}s`;
  const cutMs = recording.ledger.lastAcknowledgedMs + boundMs + SLACK_MS;
  if (cutMs > recording.endMs) return 'the workload must end, so that its last promise can take effect';
  const isKill = crash === 'kill';
  const what = `a ${isKill ? 'kill' : 'power cut'} more than ${seconds} s after the last acknowledgement`;
  const unseen = `the content of the mapped files is unknown for ${what}`;
  // A kill keeps every store through a mapping. An image has them all only if no later reading found more.
  if (isKill && isMapped(recording)) {
    const hasRealKills = boundMs <= (recording.isStore ? 0 : WINDOW_MS_MAX);
    if (hasRealKills || grace.kill === grace['power-cut']) return undefined;
    const changes = recording.disks.flatMap((disk) => [...disk.mapped.keys()].flatMap((file) => disk.changesOf(file)));
    if (changes.some(({ atMs }) => atMs > cutMs)) return unseen;
  }
  const state = isKill ? { cutMs, losses: [] } : worstOnExt4(recording, cutMs);
  const result = await trials.run({ fault: `crash-states: ${what}`, recording, state, isKill });
  return result === 'unseen' ? unseen : undefined;
}

/** Really kills the workload, if no power cut leaves the same or owes as much. */
async function killStore(run: StagesRun, first: Recording): Promise<void> {
  const grace = graceOf(run.subject.plan);
  if (grace.kill === grace['power-cut'] && !isMapped(first) && !first.disks[0]!.readsBootId) return;
  for (let i = 0; i < SAMPLES; i++) {
    const killAfter = 1 + run.random.below(first.ledger.entries.size);
    const fault = `crash-states: a kill after promise ${killAfter}`;
    const recording = await run.inject(fault, { records: 0, killAfter });
    if (recording.whyIncomplete !== undefined) {
      return run.giveWay('broken-trace', `after a kill, ${recording.whyIncomplete}`);
    }
    run.count('kills', 1);
    await run.trials.run({ fault, recording, state: { cutMs: recording.endMs, losses: [] }, isKill: true });
  }
}

/** Kills the program under load and during its next start, if it owes more after a kill than any power cut has tested. */
async function exploreKills(
  run: StagesRun,
  explorer: Explorer,
  recording: Recording,
  torn: Trial | undefined,
): Promise<void> {
  const grace = graceOf(run.subject.plan);
  if (grace.kill === grace['power-cut']) return;
  if (isMapped(recording))
    return run.giveWay('mapped-files', 'a kill during a start, since the program maps its files');
  const count = run.subject.plan.states * RECOVERY_SHARE;
  const underLoad = { fault: 'crash-states: a kill under load', recording, isKill: true };
  await explorer.explore(underLoad, recording.readyMs, count);
  // A store's workload ends with a clean close, which would leave its recovery nothing to do.
  const cutMs = grace.kill === 0 ? recording.ledger.lastAcknowledgedMs : recording.endMs;
  const killed = { ...underLoad, state: { cutMs, losses: [] } };
  const again = await recover(run, killed, {
    fault: 'crash-states: a kill, and another during or after the recovery',
    isKill: true,
  });
  if (again) await explorer.explore(again, 0, count);
  if (torn)
    await recover(run, torn, { fault: 'crash-states: a power cut, and a kill after the recovery', isKill: true });
}

/** Traces the recovery from a crash, and crashes again after a few new records. */
export async function recover(
  run: StagesRun,
  after: Trial,
  second: Pick<Trial, 'fault' | 'isKill'> = {
    fault: 'crash-states: a power cut, and another during or after the recovery',
  },
  disks?: TracedDisk[],
): Promise<Omit<Trial, 'state'> | undefined> {
  const record = (majority?: readonly number[]): Promise<Recording> => {
    const scene = { ...sceneOf(after), majority, ...(disks && { hasRebooted: false }) };
    return recordRecovery(run, scene, isMapped(after.recording), disks);
  };
  let majorities = majoritiesAround(run, after);
  let recording = await record(majorities?.first);
  // No target promises that a majority works without the other nodes.
  if (majorities && recording.error) {
    if (recording.error.kind === 'liveness') (run.subject as BrokerSubject).whyNoMajority = recording.error.message;
    else run.giveWay('majority-exits', `in a recovery of a majority, ${recording.error.message}`);
    run.giveWay('unreached', `a recovery of a majority without the other nodes: ${recording.error.message}`);
    majorities = undefined;
    recording = await record();
  }
  const { error, whyIncomplete } = recording;
  if (error !== undefined) {
    // A restart without strace tells whether the image is to blame.
    if ((await run.trials.run(after)) === 'failed') return undefined;
    return run.giveWay('unexplained-failure', `in a traced recovery, ${error.message}`);
  }
  if (whyIncomplete !== undefined)
    return run.giveWay('spare-trace', `a crash during one of the recoveries: ${whyIncomplete}`);
  const trial = { ...second, recording, after };
  run.count('traced recoveries', 1);
  await crashAfterRecovery(run, trial, majorities?.second);
  return trial;
}

export function recordRecovery(
  run: StagesRun,
  scene: Scene,
  hasMaps: boolean,
  disks?: TracedDisk[],
): Promise<Recording> {
  const injection = hasMaps ? run.hold : undefined;
  return run.record('a recovery', { records: 2, scene, ...(disks && { disks }), injection, idleMs: run.idleMs() });
}

/** @param majority the nodes that start first after the crash */
export async function crashAfterRecovery(
  { trials }: StagesRun,
  base: Omit<Trial, 'state'>,
  majority: readonly number[] | undefined,
): Promise<void> {
  const { recording, isKill } = base;
  // The close at the end of a store's check may repair what its recovery has left.
  const beforeClose =
    recording.isStore && recording.ledger.acknowledged.length > 0 ? [recording.ledger.lastAcknowledgedMs] : [];
  for (const cutMs of [...beforeClose, recording.endMs]) {
    const state = isKill ? { cutMs, losses: [] } : worstOnExt4(recording, cutMs);
    await trials.run({ ...base, state, majority });
  }
}

/**
 * Two majorities that both need the node which a crash has harmed. The first runs during its recovery, and the second starts first after
 * the next crash. If all nodes ran, the others would replace whatever a faulty recovery makes that node lose.
 */
function majoritiesAround({ subject }: StagesRun, { state }: Trial): { first: number[]; second: number[] } | undefined {
  const { plan, whyNoMajority } = subject as BrokerSubject;
  const harmed = state.losses[0]?.from.disk.node;
  if (harmed === undefined || plan.nodes < 3 || graceOf(plan)['power-cut'] > 0 || whyNoMajority) return undefined;
  const others = Array.from({ length: plan.nodes }, (_, i) => i + 1).filter((id) => id !== harmed);
  const count = plan.nodes >> 1;
  return { first: [harmed, ...others.slice(0, count)], second: [harmed, ...others.slice(-count)] };
}

/** Kills the program in place of a power cut, and cuts the power after its recovery, which must sync whatever it relies on. */
async function recoverInCache(run: StagesRun, trial: Trial): Promise<void> {
  const { cutMs } = trial.state;
  const after = { ...trial, state: { cutMs, losses: [] } };
  const disks = trial.recording.disks.map((disk) => disk.killedAt(cutMs));
  const fault = 'crash-states: a kill, and a power cut after the recovery';
  await recover(run, after, { fault }, disks);
}
