import { expect, onTestFinished, test, vi } from 'vitest';
import { votersToKeep } from '../../../src/cluster/moves/internal-voters.js';
import { ControllerState } from '../../../src/controller/controller-state.js';
import { FailureDomains } from '../../../src/controller/failure-domains.js';
import { readinessOf } from '../../../src/metrics/readiness.js';
import { hostOf, INTERNAL, isTrimmed, leaderOf, onHosts, settle, votersOf } from '../large-cluster.js';
import { NO_QUEUES, SimulatedCluster } from '../simulated-cluster.js';

/** The voters that are kept of these nodes, which all hear each other. */
function keep(nodes, areMachinesKnown = false) {
  const state = { nodes, domains: new FailureDomains(nodes), partnersOf: () => new Set() };
  return votersToKeep(state, nodes, () => true, areMachinesKnown);
}

const countsOf = (cluster) => INTERNAL.map((log) => votersOf(cluster, log)?.length);
const reasonsOf = (cluster) => cluster.nodes.flatMap(({ node }) => readinessOf(node.figures()).reasons);

test('the internal logs of three hosts keep five voters that outlast any host, and the other nodes stay healthy and quiet, also after a restart', () =>
  onHosts(9, async (cluster) => {
    await settle(cluster);
    for (const log of INTERNAL)
      expect(votersOf(cluster, log).map(hostOf).sort()).toEqual(['host0', 'host1', 'host1', 'host2', 'host2']);
    expect(INTERNAL.map((log) => leaderOf(cluster, log).membership.configuration.learners.length)).toEqual([4, 0]);
    expect(cluster.sim(9).node.replica('__positions', 0).membership.configuration.outgoing).toEqual([]);
    await cluster.sim(9).stop();
    cluster.sim(9).start();
    await cluster.sleep(5000);
    for (const { node } of cluster.nodes) {
      expect(node.figures().checked).toMatchObject({ reasons: [], warnings: [] });
      expect(node.replica('__positions', 0).quiescence.isAwake).toBe(false);
    }
  }));

test.each([
  [7, { rack: '' }, 5],
  [5, {}, 5],
  [4, {}, 4],
])('%i nodes with %j keep %i voters', (size, options, voters) =>
  onHosts(
    size,
    async (cluster) => {
      await cluster.sleep(6000);
      expect(countsOf(cluster)).toEqual([voters, voters]);
    },
    options,
  ),
);

test('the voters that an operator adds stay', () =>
  onHosts(7, async (cluster) => {
    await settle(cluster);
    for (const log of INTERNAL) await cluster.admin().moveReplicas(log, 0, [1, 2, 3, 4, 5, 6, 7]);
    await cluster.sleep(5000);
    expect(countsOf(cluster)).toEqual([7, 7]);
  }));

test.each([
  ['aaaabbbbcccc', 'abcab'],
  ['aaabbbcccddd', 'abcda'],
  ['aaaaaaaa', 'aaaaa'],
  ['aaaaabbb', 'ababa'],
  // All eight outlast host a, and three of five there would not.
  ['aaabbbbb', undefined],
])('nodes without racks on the hosts %s keep voters on %s', (hosts, expected) => {
  const nodes = [...hosts].map((host, i) => ({ id: i + 1, directory: `d${i}`, host, rack: '' }));
  const kept = keep(nodes);
  expect(kept?.map(({ id }) => hosts[id - 1]).join('')).toBe(expected);
});

test.each([
  ['xxxxxxxxx', 'aaabbbccc', 'abcab'],
  ['xxxxyyyyzzzz', 'aabbccddeeff', 'acebd'],
  // Every majority of the twelve is in both racks, and three of five would be in one.
  ['xxxxxxyyyyyy', 'aaabbbcccddd', undefined],
  // Spread over the racks, three would be on a. Spread over the machines, three would be in y.
  ['xxxyyyyxx', 'aaabcdeaf', undefined],
])('nodes in the racks %s on the machines %s keep voters on %s', (racks, machines, expected) => {
  const byAddress = (i) => ({ host: machines[i] });
  const inContainers = (i) => ({ host: `pod${i}`, location: { machine: machines[i] } });
  for (const place of [byAddress, inContainers]) {
    const nodes = [...racks].map((rack, i) => ({ id: i + 1, directory: `d${i}`, rack, ...place(i) }));
    const kept = keep(nodes);
    expect(kept?.map(({ id }) => machines[id - 1]).join('')).toBe(expected);
  }
});

test.each([[[]], [[1, 2, 4, 5, 6, 7, 8, 9]]])(
  'no voter is given up while only %j have registered their machines',
  (ids) => {
    const nodes = [...'aaabbbccc'].map((machine, i) => ({
      id: i + 1,
      directory: `d${i}`,
      host: `pod${i}`,
      rack: 'x',
      ...(ids.includes(i + 1) && { location: { machine } }),
    }));
    expect(keep(nodes, ids.length === 0)).toBeUndefined();
  },
);

test('the internal logs wait until every node of a rack has told its machine, and then keep voters on all machines', () => {
  const machineOf = (id) => 'aaabbbccc'[id - 1];
  const siteOf = (id) => ({ host: machineOf(id), disk: '1' });
  const scenario = async (cluster) => {
    const kept = () => INTERNAL.map((log) => votersOf(cluster, log)?.map(machineOf).sort().join(''));
    await cluster.sleep(6000);
    expect(kept()).toEqual(['aaabbbccc', 'aaabbbccc']);
    await cluster.sim(3).stop();
    cluster.sim(3).machine.site = siteOf(3);
    cluster.sim(3).start();
    await cluster.until(() => isTrimmed(cluster));
    // Which machine gets only one voter depends on the links that node 3 has regained by then.
    for (const machines of kept()) expect(machines).toBeOneOf(['aabbc', 'aabcc', 'abbcc']);
  };
  const options = { ...NO_QUEUES, rack: 'zone', topics: [] };
  return SimulatedCluster.run(1, scenario, options, { size: 9, siteOf: (id) => (id === 3 ? undefined : siteOf(id)) });
});

/** A cluster of three nodes that has got three more. */
const grown = (scenario, options = {}) =>
  onHosts(
    3,
    async (cluster) => {
      const admin = cluster.admin();
      await admin.createTopic('events', { partitions: 6 });
      for (let i = 0; i < 3; i++) await cluster.grow(admin);
      await cluster.sleep(30_000);
      await scenario(cluster, admin);
    },
    options,
  );

test('a cluster that has grown gets five voters on all its hosts, and an operator can go back to three', () =>
  grown(async (cluster, admin) => {
    for (const log of INTERNAL) expect(new Set(votersOf(cluster, log).map(hostOf)).size).toBe(3);
    expect(countsOf(cluster)).toEqual([5, 5]);
    for (const log of INTERNAL) await admin.moveReplicas(log, 0, [1, 2, 3]);
    await cluster.sleep(10_000);
    expect(countsOf(cluster)).toEqual([3, 3]);
  }));

test('a grown cluster shrinks to three nodes again', () =>
  grown(async (cluster, admin) => {
    for (const id of [4, 5, 6]) expect((await admin.removeNode(id)).flatMap(({ error }) => error ?? [])).toEqual([]);
    await cluster.sleep(5000);
    expect(INTERNAL.map((log) => votersOf(cluster, log).toSorted())).toEqual([
      [1, 2, 3],
      [1, 2, 3],
    ]);
  }));

test('without self-healing, a grown cluster keeps three voters', () =>
  grown(async (cluster) => expect(countsOf(cluster)).toEqual([3, 3]), { healAfterMs: undefined }));

/** Six nodes whose internal logs keep all six as voters until `trim` is called. A command makes the nodes look again. */
function withSixVoters(scenario) {
  const suspension = vi.spyOn(ControllerState.prototype, 'isGrowthSuspended').mockReturnValue(true);
  onTestFinished(() => suspension.mockRestore());
  function trim(cluster) {
    suspension.mockRestore();
    for (const { node } of cluster.nodes)
      void node?.cluster.submit({ type: 'pause-healing', isPaused: false }).catch(() => {});
  }
  return onHosts(6, (cluster) => scenario(cluster, () => trim(cluster)));
}

const STEPS = {
  'is wanted': (cluster, log) =>
    leaderOf(cluster, '__controller') && movesOf(cluster).some(({ topic }) => topic === log),
  'is joint': (cluster, log) => leaderOf(cluster, log)?.membership.configuration.outgoing.length > 0,
  'is appended': (cluster, log) => {
    const { voters, outgoing } = leaderOf(cluster, log)?.membership.configuration ?? {};
    return voters?.length === 5 && outgoing.length === 0;
  },
};
const movesOf = (cluster) => cluster.sim(leaderOf(cluster, '__controller').leader).node.moves;
const CASES = INTERNAL.flatMap((log) => Object.keys(STEPS).flatMap((step) => [0, 1, 2].map((i) => [log, step, i])));

test.each(CASES)('%s keeps its records and a leader if, when its change %s, host %i loses power', (log, step, host) =>
  withSixVoters(async (cluster, trim) => {
    await cluster.until(() => INTERNAL.every((each) => votersOf(cluster, each)));
    const { highWatermark } = leaderOf(cluster, log);
    const victims = cluster.nodes.filter(({ id }) => hostOf(id) === `host${host}`);
    cluster.onStep = () => {
      if (!STEPS[step](cluster, log)) return;
      cluster.onStep = undefined;
      for (const node of victims) node.cutPower(() => 0, false);
    };
    trim();
    await cluster.until(() => cluster.onStep === undefined);
    await cluster.sleep(8000);
    expect(leaderOf(cluster, log).highWatermark).toBeGreaterThanOrEqual(highWatermark);
    await cluster.admin().createTopic('during', { replicas: 3 });
    for (const node of victims) {
      node.powerOn();
      node.start();
    }
    await cluster.until(() => victims.every(({ node }) => node) && isTrimmed(cluster));
    await cluster.until(() => reasonsOf(cluster).length === 0 && leaderOf(cluster, '__controller'));
    await cluster.until(() => movesOf(cluster).length === 0);
  }),
);

test('no voter is given up while one is down', () =>
  withSixVoters(async (cluster, trim) => {
    cluster.sim(2).kill();
    await cluster.until(() => INTERNAL.every((log) => votersOf(cluster, log)));
    trim();
    await cluster.sleep(10_000);
    expect(countsOf(cluster)).toEqual([6, 6]);
    cluster.sim(2).start();
    await cluster.until(() => isTrimmed(cluster));
  }));
