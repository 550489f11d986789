/**
 * Runs Celery and Nameko, which change their prefetch while they consume, on three nodes of RabbitMQ and then of Varve. Each scenario gives
 * one count, of which more is better. Exits with 1 if Varve has a lower one. VARVE names another built checkout.
 *
 * An application's caller uses node 1, and its worker reaches node 2 through a relay. A scenario that prints "busy" is then disturbed:
 * the relay drops its connections, or node 2 is killed and the worker moves to node 3.
 */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { openSync } from 'node:fs';
import { connect, createServer } from 'node:net';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { install } from '../../../dist/bench/peers/install.js';
import { rabbitmq } from '../../../dist/bench/peers/rabbitmq.js';
import { Cleanup } from '../../../dist/harness/cleanup.js';
import { launchCluster } from '../../../dist/harness/cluster/launcher.js';
import { untilReady } from '../../../dist/harness/server-process.js';
import { inParallel } from '../../../dist/src/concurrency/in-parallel.js';
import { RawClient } from './raw-client.mjs';
import suite, { python } from './suite.mjs';

const AT_ONCE = 4;
const LIMIT_MS = 400_000;

/** On RabbitMQ 4, the older Celery sets the global flag and the newer one does not. */
const CELERIES = ['5.5.3', '5.7.0'].map((version) => python('celery', version, 'celery_pool.py'));
const NAMEKO = suite.clients.find(({ name }) => name === 'nameko');

const ofCelery = (client, scenario, counted, failsOver = false) => ({
  client,
  counted,
  failsOver,
  argumentsOf: ([home, ...others], prefix) => [home, others.join(), prefix, scenario],
});
const ofNameko = (counted, failsOver) => ({
  client: NAMEKO,
  counted,
  failsOver,
  argumentsOf: (addresses, prefix) => [addresses.join(), prefix, '--disturbed'],
});

const SCENARIOS = [
  ...CELERIES.flatMap((client) => [
    ofCelery(client, 'scheduled', 'jobs at once behind scheduled ones, of 4'),
    ofCelery(client, 'reconnects_with_backlog', 'jobs at once after a reconnection with a backlog, of 4'),
    ofCelery(client, 'reconnects_to_light_traffic', 'jobs at once after a reconnection and light traffic, of 4'),
    ofCelery(client, 'grows', 'jobs at once after the pool has grown, of 4'),
    ofCelery(client, 'shrinks', 'jobs left to other workers after the pool has shrunk, of 7'),
    ofCelery(client, 'autoscales', 'jobs at once with autoscaling, of 4'),
    ofCelery(client, 'autoscales_higher', 'jobs at once after its maximum was raised, of 4'),
    ofCelery(client, 'reconnects_with_backlog', 'jobs at once after a failover with a backlog, of 4', true),
    ofCelery(client, 'reconnects_to_light_traffic', 'jobs at once after a failover and light traffic, of 4', true),
  ]),
  ofNameko('nested calls answered after a reconnection, of 30', false),
  ofNameko('nested calls answered after a failover, of 30', true),
];

async function startRabbitmq(context) {
  if (rabbitmq.find() === undefined) install(rabbitmq.server, console.log);
  const [{ address, otherAddresses, servers }] = await rabbitmq.start(rabbitmq.find(), context);
  return { listeners: [address, ...otherAddresses].map((url) => new URL(url).host), nodes: servers };
}

async function startVarve(context) {
  const program = process.env.VARVE && join(process.env.VARVE, 'dist/src/cli/main.js');
  const cluster = await launchCluster({ ...context, program, listener: 'amqp', flags: ['--amqp-guest'] });
  await untilReady('the nodes', cluster.nodes, async () => {
    for (const listener of cluster.listeners) {
      const client = await RawClient.connect(listener);
      const answer = await client.open().finally(() => client.socket.destroy());
      assert.equal(answer?.name, 'channel.open-ok');
    }
  });
  return cluster;
}

async function openRelay(address) {
  const sockets = new Set();
  const server = createServer((inner) => {
    const outer = connect(Number(address.split(':')[1]), '127.0.0.1');
    for (const [from, to] of [
      [inner, outer],
      [outer, inner],
    ]) {
      sockets.add(from);
      from.on('error', () => to.destroy()).pipe(to);
    }
  });
  await once(server.listen(0, '127.0.0.1').unref(), 'listening');
  const drop = () => {
    for (const socket of sockets) socket.destroy();
  };
  return { address: `127.0.0.1:${server.address().port}`, drop };
}

/** @param kill resolves when node 2 is dead @returns the scenario's count */
async function run(scenario, { listeners }, { folder, cleanup }, kill) {
  const { client, argumentsOf, failsOver } = scenario;
  const prefix = `scenario-${SCENARIOS.indexOf(scenario)}-`;
  const relay = await openRelay(listeners[1]);
  const addresses = [listeners[0], relay.address, ...(failsOver ? [listeners[2]] : [])];
  const [command, ...args] = client.command(install(client.package, console.log));
  const log = join(folder, `${prefix}log`);
  const child = cleanup.spawn(command, [...args, ...argumentsOf(addresses, prefix)], {
    cwd: import.meta.dirname,
    env: { ...process.env, JOBS_FOLDER: folder },
    stdio: ['pipe', 'pipe', openSync(log, 'a')],
    detached: true,
    timeout: LIMIT_MS,
  });
  for await (const line of createInterface({ input: child.stdout })) {
    if (line !== 'busy') {
      // The group has the worker and its pool. It may be gone already.
      try {
        process.kill(-child.pid, 'SIGKILL');
      } catch {}
      return Number(line);
    }
    await (failsOver ? kill() : relay.drop());
    child.stdin.write('disturbed\n');
  }
  assert.fail(`a scenario has ended without a count: see ${log}`);
}

/** The scenarios with a failover run last, and wait for each other before the one kill. */
async function countsOn(start) {
  const cleanup = new Cleanup();
  cleanup.keepFolders = true;
  try {
    const context = { folder: cleanup.folder(), cleanup };
    const cluster = await start(context);
    const counts = new Map();
    const count = async (scenario, kill) => counts.set(scenario, await run(scenario, cluster, context, kill));
    const last = SCENARIOS.filter(({ failsOver }) => failsOver);
    await inParallel(
      SCENARIOS.filter((each) => !last.includes(each)),
      AT_ONCE,
      (scenario) => count(scenario),
    );
    const arrive = [];
    const arrivals = last.map(() => new Promise((resolve) => arrive.push(resolve)));
    const killed = Promise.all(arrivals).then(() => cluster.nodes[1].kill());
    const killAfter = (i) => () => {
      arrive[i]();
      return killed;
    };
    await Promise.all(last.map((scenario, i) => count(scenario, killAfter(i))));
    cleanup.keepFolders = false;
    return counts;
  } finally {
    await cleanup.finish();
  }
}

const reference = await countsOn(startRabbitmq);
const own = await countsOn(startVarve);
console.log('        RabbitMQ  Varve');
for (const scenario of SCENARIOS) {
  const isWorse = !(own.get(scenario) >= reference.get(scenario));
  const counts = [reference, own].map((each) => `${each.get(scenario)}`.padStart(7)).join('');
  console.log(
    `${isWorse ? 'WORSE    ' : 'ok       '}${counts}  ${scenario.client.package.folder}: ${scenario.counted}`,
  );
  if (isWorse) process.exitCode = 1;
}
