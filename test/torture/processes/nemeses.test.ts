/** What the fault injectors (nemeses) report about their faults. The checker and the summary rely on it. */
import { readdirSync } from 'node:fs';
import { expect, test } from 'vitest';
import type { Fault } from '../../../torture/checker/operation.js';
import type { Arena } from '../../../torture/processes/arena.js';
import { NEMESES, type NemesisName } from '../../../torture/processes/nemeses.js';

interface Told {
  readonly faults: Pick<Fault, 'fault' | 'nodes' | 'begin' | 'time'>[];
  readonly happened: Record<string, number>;
}

/** @param did collects each action on a node; each action advances the clock */
async function strike(
  nemesis: NemesisName,
  nodes: readonly number[],
  did: string[],
  dead: readonly number[] = [],
): Promise<Told> {
  const told: Told = { faults: [], happened: {} };
  const act = (what: string) => void did.push(what);
  const cluster = {
    node: (id: number) => ({
      pause: () => !dead.includes(id) && did.push(`pause ${id}`) > 0,
      resume: () => act(`resume ${id}`),
      start: () => act(`start ${id}`),
    }),
    stop: async (id: number) => act(`stop ${id}`),
    answers: async () => {},
  };
  const history = {
    get now() {
      return did.length;
    },
    add: (fault: Fault) => void told.faults.push({ ...fault, time: did.length }),
  };
  const count = (what: string, times = 1): void => {
    told.happened[what] = (told.happened[what] ?? 0) + times;
  };
  const arena = { cluster, history, count, notApplied: count } as unknown as Arena;
  await NEMESES[nemesis].strike(arena, { nemesis, nodes, forMs: 1, seed: 1 });
  return told;
}

test('a pause is recorded in the history as lasting until the node has resumed', async () => {
  const did: string[] = [];
  const { faults } = await strike('pause', [2], did);
  expect(did).toEqual(['pause 2', 'resume 2']);
  expect(faults).toEqual([expect.objectContaining({ fault: 'pause', nodes: [2], begin: 0, time: 2 })]);
});

test('a dead node is not counted as paused', async () => {
  expect((await strike('pause', [1, 2], [], [1])).happened).toEqual({ pauses: 1, 'the node was down': 1 });
});

test('a clean restart is recorded in the history, since it replaces the leader', async () => {
  const { faults, happened } = await strike('rolling-restart', [3, 1], []);
  expect(faults.map(({ nodes }) => nodes)).toEqual([[3], [1]]);
  expect(happened).toEqual({ 'clean restarts': 2 });
});

test('nemesis names are unique', async () => {
  const folder = new URL('../../../torture/processes/', import.meta.url);
  const files = readdirSync(folder).filter((file) => file.endsWith('-nemeses.ts'));
  const modules: Record<string, object>[] = await Promise.all(files.map((file) => import(new URL(file, folder).href)));
  const names = modules
    .flatMap(Object.entries)
    .flatMap(([name, table]) => (name.endsWith('_NEMESES') ? Object.keys(table) : []));
  expect(names.sort()).toEqual(Object.keys(NEMESES).sort());
});
