// A loss at each place where a run gives way after a failure (torture/outcome/concessions.ts). None may pass.
import { join } from 'node:path';
import { afterEach, expect, test, vi } from 'vitest';
import type { TargetOptions } from '../../torture/main.js';
import { CONCESSIONS } from '../../torture/outcome/concessions.js';
import { RunError } from '../../torture/outcome/outcome.js';
import { BrokerSubject } from '../../torture/states/broker-subject.js';
import { Clients } from '../../torture/states/clients.js';
import { StoreSubject } from '../../torture/states/store-subject.js';
import type { Recording, Script } from '../../torture/states/subject.js';
import { targetText } from '../../torture/target/report.js';
import { verdictOf } from '../../torture/target/verdict.js';
import { storeModules } from './stores/modules.js';

const { torture, moduleOf, scripts, logStore } = storeModules();
afterEach(() => vi.restoreAllMocks());

const PLANTED = join(import.meta.dirname, 'planted');
const RAFT = join(PLANTED, 'raft-target.mjs');
const LOSS = { kind: 'correctness', message: 'p1-1 was acknowledged and is lost', isLoss: true } as const;
const ERASE = 'fs.ftruncateSync(fd, 0);';

interface Plant {
  /** Installs any spies. @returns the module */
  readonly plant: () => string;
  readonly options?: TargetOptions;
  readonly code: number;
  readonly text: RegExp;
}

/** The correct broker of one node, whose client changes the `records` that it reads by this code. */
const readingBroker = (code: string): string =>
  moduleOf(`import target from '${PLANTED}/target.mjs';
  let chosen;
  export default { ...target, command: (it) => ['env', '-C', '${PLANTED}', ...target.command(it)], async connect(it) {
    const client = await target.connect(it);
    return { ...client, async read(from) { const records = await client.read(from); ${code} } };
  } };`);

/** A cluster whose later recordings are its first with this error. Its restarts pass until then, and afterwards find `symptom`. */
function failingCluster(isChosen: (script: Script) => boolean, error: RunError, symptom?: typeof LOSS): string {
  const { record } = BrokerSubject.prototype;
  const played = { rounds: [], steps: [], notTried: new Set<string>(), whyNoMajority: undefined };
  let first: Recording | undefined;
  let hasFailed = false;
  vi.spyOn(BrokerSubject.prototype, 'check').mockImplementation(async () => (hasFailed ? symptom : undefined));
  vi.spyOn(BrokerSubject.prototype, 'record').mockImplementation(async function (script) {
    first ??= await record.call(this, script);
    hasFailed ||= isChosen(script);
    return isChosen(script) ? { ...first, script, error, played, slowStops: [] } : first;
  });
  return RAFT;
}

const PLANTS: Record<string, Plant | Plant[]> = {
  'fails-without-fault': [
    {
      plant: () => logStore({ before: 'if (isConcurrent) return;' }),
      code: 10,
      text: /key6 has the value.*serialize its calls in the adapter.*finding +no-fault:loss/s,
    },
    {
      plant: () => logStore({ before: 'if (isConcurrent) await new Promise(() => {});' }),
      code: 11,
      text: /never finishes.*serialize its calls.*finding +no-fault:liveness/s,
    },
    {
      plant: () => logStore({ before: 'if (isConcurrent) process.exit(0);' }),
      code: 12,
      text: /finding +no-fault:crash/,
    },
    {
      plant: () => logStore({ opening: "if (map.has('probe0')) map.clear();" }),
      code: 10,
      text: /finding +no-fault:loss/,
    },
    {
      plant: () => logStore({ before: "value += '!';" }),
      options: { accept: ['no-fault'] },
      code: 13,
      text: /accepted no-fault:loss: .*a damaged value.*no fault was injected/s,
    },
  ],
  'fails-in-long-load': {
    plant: () => logStore({ before: 'if (number > 90) return;' }),
    options: { states: 10 },
    code: 10,
    text: /write 91 was acknowledged and is lost/,
  },
  'exits-early': {
    plant: () => logStore({ opening: 'if (isTorn) process.exit(0);' }),
    options: { states: 5 },
    code: 12,
    text: /does not open after its restart \(code 0\)/,
  },
  'serial-load': {
    plant: () => logStore({ before: `if (isConcurrent) { ${ERASE} throw new Error('busy'); }` }),
    code: 10,
    text: /finding +no-fault:loss/,
  },
  'short-load': {
    plant: () => logStore({ before: `if (number > 90) { ${ERASE} throw new Error('full'); }` }),
    options: { states: 10 },
    code: 10,
    text: /finding +no-fault:loss/,
  },
  'refused-size': {
    plant: () => logStore({ before: `if (value.length > 1e6) { ${ERASE} process.exit(1); }` }),
    options: { only: ['large-values'] },
    code: 10,
    text: /finding +large-values:loss/,
  },
  'clock-was-set': {
    plant() {
      const { record } = StoreSubject.prototype;
      const now = performance.now.bind(performance);
      vi.spyOn(StoreSubject.prototype, 'record').mockImplementationOnce(function (script) {
        vi.spyOn(performance, 'now').mockImplementation(() => now() + 50);
        return record.call(this, script);
      });
      return logStore({ before: `if (number === 9 && once()) { ${ERASE} process.exit(1); }` });
    },
    code: 10,
    text: /finding +no-fault:loss/,
  },
  'damaged-read': {
    plant: () =>
      readingBroker("if (from > 9 && records[0] && !chosen) chosen = records[0].value += '!'; return records;"),
    code: 10,
    text: /never sent \(damaged p.*finding +crash-states:loss:damaged-read/s,
  },
  'unexplained-failure': {
    // Only the runs that aim at one call have this variable.
    plant: () =>
      scripts(
        'echo 1 >a; sync a .; echo a; test -z "$UV_THREADPOOL_SIZE" || { : >a; exit 1; }; sync a; sync a; echo a',
      ),
    options: { only: ['hold-fsync'] },
    code: 10,
    text: /fault +hold-fsync: .* then a restart/,
  },
  'fails-under-stacks': {
    plant() {
      vi.spyOn(StoreSubject.prototype, 'unreachedFunctions').mockResolvedValue({ names: [], symptom: LOSS });
      return scripts('echo 1 >a; sync a .; echo a');
    },
    code: 13,
    text: /inconclusive crash-states: under strace -k, p1-1/,
  },
  'broken-failover': {
    plant: () => failingCluster(({ schedule }) => schedule !== undefined, new RunError('crash', 'node 2 exits')),
    options: { only: ['majorities'] },
    code: 13,
    text: /inconclusive majorities: in a traced failover, node 2 exits/,
  },
  'stops-at-slow-sync': {
    // Only a run with a fault has this variable, so a slow machine cannot stop the first recording.
    plant: () =>
      scripts(
        'echo 1 >a; sync a; sync .; echo a; timeout $((UV_THREADPOOL_SIZE)) sync a a a a a a || { rm a; exit 1; }; echo a',
      ),
    options: { only: ['hold-fsync'] },
    code: 10,
    text: /fault +hold-fsync: .* then a restart/,
  },
  'hangs-after-error': {
    plant: () => logStore({ onError: `${ERASE} await new Promise(() => {});` }),
    options: { only: ['fail-write'] },
    code: 10,
    text: /finding +fail-write:loss/,
  },
  'unrepeated-crash': {
    plant: () => logStore({ opening: "if (isTorn && once()) throw new Error('race');" }),
    options: { states: 5 },
    code: 13,
    text: /a second start on the same image worked.*add --accept crash-states:crash/s,
  },
  'taken-port': {
    plant: () => logStore({ opening: "if (isTorn && once()) throw new Error('EADDRINUSE'); if (isTorn) map.clear();" }),
    options: { states: 5, accept: ['crash-states:crash'] },
    code: 10,
    text: /finding +crash-states:loss/,
  },
  'other-symptom': {
    plant() {
      const { check } = StoreSubject.prototype;
      let hasCrashed = false;
      let hasLost = false;
      // Only a state that the reduction tries shows the loss.
      vi.spyOn(StoreSubject.prototype, 'check').mockImplementation(async function (scene) {
        const kept = ['a', 'b'].filter((name) => scene.images[0]?.get(name)?.content.size).length;
        if (!scene.images[0]?.has('a')) return check.call(this, scene);
        hasCrashed ||= kept === 0;
        if (kept === 0) return { kind: 'crash', message: 'it does not open' };
        if (!hasCrashed || hasLost) return undefined;
        hasLost = true;
        return LOSS;
      });
      return scripts('touch a b; sync .; echo 1 >>a; echo 1 >>b; echo a');
    },
    options: { accept: ['crash-states:crash'] },
    code: 10,
    text: /finding +crash-states:loss/,
  },
  'posix-only': { plant: () => scripts('echo 1 >a; sync a; echo a'), code: 10, text: /permitted by POSIX/ },
  'first-start': {
    plant: () =>
      moduleOf({
        workload: ['sh', '-ec', 'cd $0; touch a; sync .; echo 1 >>a; echo a; sync a; echo a'],
        check: ['sh', '-c', '! read name || test -s $0/a'],
      }),
    code: 10,
    text: /finding +crash-states:loss:write-a/,
  },
  'lost-marker': {
    plant: () =>
      readingBroker(`if (from === 0 && records.length > 100) chosen ??= records.at(-1).value;
      return records.filter(({ value }) => value !== chosen);`),
    code: 10,
    text: /was acknowledged and is lost\nfault +crash-states: a power cut while idle/,
  },
  'no-majority': {
    plant: () => failingCluster(({ scene }) => scene !== undefined, new RunError('liveness', 'no answer'), LOSS),
    options: { only: ['corrupt'] },
    code: 10,
    text: /is lost\nfault +corrupt: a majority runs alone/,
  },
  'majority-exits': {
    plant: () => failingCluster(({ scene }) => scene !== undefined, new RunError('crash', 'node 2 exits')),
    options: { only: ['corrupt'] },
    code: 13,
    text: /inconclusive corrupt: while a majority ran alone, node 2 exits/,
  },
  'damaged-node': {
    plant() {
      const { readAll } = Clients.prototype;
      vi.spyOn(Clients.prototype, 'readAll').mockImplementation(async function (...args) {
        const all = await readAll.apply(this, args);
        // Two nodes are read together only beside a damaged one. A record that was never sent must not mask what is missing.
        return all.length === 2 ? all.map((one) => ({ ...one, served: [{ identity: 'p0-0', offset: 0 }] })) : all;
      });
      return RAFT;
    },
    options: { only: ['corrupt'] },
    code: 10,
    text: /finding +corrupt:correctness:one-node/,
  },
  'damage-stops-others': {
    plant() {
      const crash = { kind: 'crash', message: 'node 2 exits' } as const;
      vi.spyOn(BrokerSubject.prototype, 'check').mockImplementation(async ({ damaged }) =>
        damaged ? crash : undefined,
      );
      return RAFT;
    },
    options: { only: ['corrupt'] },
    code: 13,
    text: /inconclusive corrupt: node 2 exits/,
  },
  'slow-stop': {
    plant: () =>
      moduleOf(`import toy from '${import.meta.dirname}/target/toy-target.mjs';
      export default { ...toy, settings: { 'ignores-sigterm': {} },
        command: (at) => ['sh', '-c', 'rm -f $4; exec "$0" "$@"', ...toy.command(at)] };`),
    options: { only: ['rolling-restart'], patienceMs: 8000, records: 100 },
    code: 10,
    text: /finding +rolling-restart:lost-write/,
  },
};

test('each place that follows a failure has a planted loss', () => {
  const places = Object.entries(CONCESSIONS).filter(([, row]) => 'followsFailure' in row);
  expect(Object.keys(PLANTS).sort()).toEqual(places.map(([name]) => name).sort());
});

test.for(Object.entries(PLANTS).flatMap(([name, plants]) => [plants].flat().map((plant) => [name, plant] as const)))(
  'a loss at "%s" does not pass (%#)',
  { timeout: 300_000 },
  async ([, { plant, options, code, text }]) => {
    const report = await torture(plant(), { states: 1, ...options }).catch(
      (error) => error.report ?? Promise.reject(error),
    );
    expect(targetText(report)).toMatch(text);
    expect(verdictOf(report).exitCode).toBe(code);
  },
);
