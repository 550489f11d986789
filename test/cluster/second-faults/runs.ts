/**
 * Runs a procedure, undisturbed or with one second fault. The simulation is deterministic, so a disturbed run equals the undisturbed one
 * up to its fault.
 */
import assert from 'node:assert/strict';
import { RunError } from '../../../torture/outcome/outcome.js';
import { NO_QUEUES, SimulatedCluster } from '../simulated-cluster.js';
import { type Procedure, SECOND_FAULTS } from './procedures.js';
import { Scene, TOPIC } from './scene.js';
import { watchSteps } from './steps.js';

const SEED = Number(process.env['CLUSTER_SEED'] ?? 1);
const HEAL_AFTER_MS = 3000;
/** A move that runs is no finding, so it gets this long after the last finding. */
const LAST_MOVE_MS = 20_000;

export interface Case {
  readonly name: string;
  readonly step: number;
  /** The step's time in the undisturbed run. */
  readonly atMs: number;
  readonly node: number;
  readonly fault: keyof typeof SECOND_FAULTS;
}

/** @param play gets the promise of the procedure, which has just begun */
async function stage<T>(
  procedure: Procedure,
  onStep,
  play: (scene: Scene, done: Promise<void>) => Promise<T>,
  withoutHealing = false,
) {
  const { nodes: size, replicas, isHealing } = procedure;
  const healAfterMs = isHealing && !withoutHealing ? HEAL_AFTER_MS : 0;
  const store = { journalFileBytes: 128 << 10, journalMaxBytes: 1 << 20, reserveBytes: 64 << 10 };
  const options = {
    ...NO_QUEUES,
    topics: [],
    heartbeatMs: 300,
    electionMs: 1500,
    healAfterMs,
    store,
    replicationMaxInflightMessages: 1,
  };
  let unwatch = () => {};
  const scenario = async (cluster: SimulatedCluster) => {
    const scene = new Scene(cluster, isHealing);
    await scene.prepare(replicas);
    cluster.onEvent = ({ node, event, details }) => {
      const line = `node ${node} ${event} ${JSON.stringify(details)}`;
      scene.note(line);
      if (event === 'fatal' || details.code === 'INVARIANT_BROKEN') cluster.fail(new Error(line));
    };
    let steps = 0;
    unwatch = watchSteps(scene, (name) => {
      scene.note(`step ${++steps}: ${name}`);
      onStep(scene, steps, name);
      if (scene.isInterrupted && !process.env['TRACE']) unwatch();
    });
    return play(
      scene,
      procedure.run(scene).catch((error) => cluster.fail(error)),
    );
  };
  return SimulatedCluster.run(SEED, scenario, options, { size }).finally(() => unwatch());
}

/** Each fault of each node that has a replica at some time, and a restart of the controller's leader, at each step. */
export function casesOf(procedure: Procedure): Promise<Case[]> {
  const cases = [];
  const collect = (scene: Scene, step: number, stepName: string) => {
    for (const node of scene.cluster.nodes) {
      const isController = node.node?.replica('__controller', 0).isLeader;
      for (const [fault, { applies }] of Object.entries(SECOND_FAULTS)) {
        const name = `step ${step}, node ${node.id} ${fault} (after: ${stepName})`;
        if (applies(scene, node))
          cases.push({ name, step, atMs: scene.cluster.now, node: node.id, fault, isController });
      }
    }
  };
  return stage(procedure, collect, async (scene, done) => {
    await done;
    const participants = scene.copies.copies.map(({ volume }) => volume.nodeId);
    return cases.filter(
      ({ node, fault, isController }) => participants.includes(node) || (isController && fault === 'restarts'),
    );
  });
}

/**
 * Strikes the second fault, leaves the cluster to itself for a while, and lets an operator follow the findings.
 * @param withoutHealing the procedure then never begins, and the fault strikes at the time of its step
 * @returns the keys of the acknowledged records that are lost
 */
export function runCase(procedure: Procedure, { step, atMs, node, fault }: Case, withoutHealing = false) {
  let destroyed = [];
  const strike = (scene: Scene) => {
    scene.note(`SECOND FAULT: node ${node} ${fault}`);
    scene.isInterrupted = true;
    SECOND_FAULTS[fault].strike(scene, scene.cluster.sim(node));
    destroyed = scene.acknowledged.filter((record) => scene.copies.intactCopies(record).length === 0);
  };
  const onStep = (scene: Scene, reached: number) => {
    if (reached !== step || withoutHealing) return;
    assert.equal(scene.cluster.now, atMs, 'the run differs from the undisturbed one');
    strike(scene);
  };
  const play = async (scene: Scene) => {
    await scene.cluster.sleep(Math.max(0, atMs - scene.cluster.now));
    if (withoutHealing) strike(scene);
    await scene.cluster.sleep(1000);
    await scene.untilWholeOr(procedure.isHealing ? 3 * HEAL_AFTER_MS : HEAL_AFTER_MS);
    assert(scene.isInterrupted, 'the step was never reached');
    return followFindings(scene, destroyed);
  };
  return stage(procedure, onStep, play, withoutHealing);
}

/** @param destroyed the records that had no intact copy after the second fault */
async function followFindings(scene: Scene, destroyed) {
  scene.isWriting = false;
  // Nothing can come back, so there is nothing to check.
  if (destroyed.length === scene.acknowledged.length) return destroyed.map(({ key }) => key);
  const findingsLeft = await scene.operator.restoreHealth().catch((error) => {
    if (error instanceof RunError && error.kind === 'liveness') return error.message;
    throw error;
  });
  const owed = scene.acknowledged.filter((record) => !destroyed.includes(record) && !scene.givenUp.includes(record));
  const missing = (await scene.unreadable(owed)).map((record) => {
    const nodes = scene.copies.intactCopies(record).map(({ volume }) => volume.nodeId);
    return `${record.offset} (now on [${nodes}])`;
  });
  const which = `${missing.length} of ${owed.length} records with an intact copy`;
  assert(
    missing.length === 0,
    `${which} did not come back, from offset ${missing[0]}; ${findingsLeft ?? 'no finding is left'}`,
  );
  // A record without any copy is rightly reported for good.
  if (destroyed.length === 0) {
    assert(findingsLeft === undefined, findingsLeft);
    assert(await scene.write(), `${TOPIC} takes no records`);
    await scene.untilWholeOr(LAST_MOVE_MS);
    assert(scene.isWhole, `no finding is left, but the replicas are ${JSON.stringify(scene.leader?.membership)}`);
  }
  return (await scene.unreadable(destroyed)).map(({ key }) => key);
}
