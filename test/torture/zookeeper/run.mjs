// Reproduces the losses that the torture tool has found in ZooKeeper without the tool, by signals alone. It fails unless each one occurs.
// The verdict is each server's own count of its znodes, so it does not depend on how the client reads.
//
//   node test/torture/zookeeper/run.mjs [BUG…]
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, openSync, rmSync } from 'node:fs';
import { connect, createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { text } from 'node:stream/consumers';
import { setTimeout as delay } from 'node:timers/promises';
import { connectTo } from './client.mjs';
import target from './target.mjs';

const POLL_MS = 200;
const POLLS_MAX = 600;

async function freePorts(count) {
  const servers = Array.from({ length: count }, () => createServer().listen(0, '127.0.0.1'));
  await Promise.all(servers.map((server) => once(server, 'listening')));
  const ports = servers.map((server) => server.address().port);
  await Promise.all(servers.map((server) => once(server.close(), 'close')));
  return ports;
}

/** Waits until the server's answer to `srvr` matches. That command opens no session, and so writes nothing. */
async function untilSays({ id, host, port }, pattern = /Mode: /) {
  for (let i = 0; i < POLLS_MAX; i++) {
    const socket = connect(port, host);
    socket.write('srvr');
    const said = await text(socket).catch(() => '');
    if (pattern.test(said)) return said;
    await delay(POLL_MS);
  }
  throw new Error(`server ${id} does not say ${pattern}`);
}

const untilServing = (...nodes) => Promise.all(nodes.map((node) => untilSays(node)));

async function leaderOf(...nodes) {
  const answers = await untilServing(...nodes);
  return nodes[answers.findIndex((said) => said.includes('Mode: leader'))];
}

function start(...nodes) {
  for (const node of nodes) {
    const [program, ...words] = node.command;
    node.child = spawn(program, words, { stdio: ['ignore', 'ignore', openSync(`${node.folder}/log`, 'a')] });
  }
}

function kill(...nodes) {
  return Promise.all(nodes.map(({ child }) => child?.kill('SIGKILL') && once(child, 'exit')));
}

async function write(client, records) {
  for (let i = 0; i < records; i++) await client.send('record');
}

/** Each gives the leader, and the server that lacks acknowledged records. */
const BUGS = {
  // A server leaves what it has fetched out of its cache of commits. As the leader, it takes those records for a follower's stale tail.
  'ZOOKEEPER-4925': {
    version: '3.9.3',
    servers: 3,
    async play(nodes) {
      start(...nodes);
      const leader = await leaderOf(...nodes);
      const [heir, victim] = nodes.filter((node) => node !== leader);
      const client = await connectTo(leader);
      await write(client, 10);
      await kill(heir);
      await write(client, 10);
      start(heir);
      await untilServing(heir);
      await kill(victim);
      await write(client, 10);
      await kill(leader);
      start(victim);
      return [heir, victim];
    },
  },
  // A snapshot from the leader leaves a gap in a server's log. As the leader, it updates a follower from that log, across the gap.
  'ZOOKEEPER-2846': {
    version: '3.9.6',
    servers: 5,
    async play([victim, a, b, c, heir]) {
      // Among servers with equal logs, the highest id wins.
      start(b, c, heir);
      await untilSays(heir, /Mode: leader/);
      start(victim, a);
      await untilServing(victim, a, b, c);
      const first = await connectTo(heir);
      await write(first, 10);
      // A record that only the leader has makes it need a snapshot later.
      for (const { child } of [victim, a, b, c]) child.kill('SIGSTOP');
      await first.send('never acknowledged').catch(() => {});
      await kill(victim, a, b, c);
      heir.child.kill('SIGSTOP');
      start(a, b, c);
      const leader = await leaderOf(a, b, c);
      const second = await connectTo(leader);
      await write(second, 10);
      heir.child.kill('SIGCONT');
      await untilSays(heir, /Mode: follower/);
      await write(await connectTo(heir), 10);
      await kill(leader);
      await untilSays(heir, /Mode: leader/);
      start(victim);
      return [heir, victim];
    },
  },
};

for (const name of process.argv.length > 2 ? process.argv.slice(2) : Object.keys(BUGS)) {
  const { version, servers, play } = BUGS[name];
  const root = mkdtempSync(`${tmpdir()}/varve-zookeeper-`);
  const ports = await freePorts(3 * servers);
  const nodes = Array.from({ length: servers }, (_, i) => {
    const [port, peerPort, ...sparePorts] = ports.splice(0, 3);
    const folder = `${root}/${i + 1}`;
    return { id: i + 1, host: '127.0.0.1', port, peerPort, sparePorts, folder, data: `${folder}/data` };
  });
  try {
    for (const node of nodes) {
      mkdirSync(node.data, { recursive: true });
      target.prepare({ node });
      node.command = target.command({ node, nodes, setting: version });
    }
    const answers = await untilServing(...(await play(nodes)));
    const [expected, found] = answers.map((said) => Number(/Node count: (\d+)/.exec(said)[1]));
    console.log(`${name} in ${version}: the leader has ${expected} znodes, and its follower ${found}`);
    if (found >= expected) process.exitCode = 1;
  } finally {
    await kill(...nodes);
    rmSync(root, { recursive: true });
  }
}
