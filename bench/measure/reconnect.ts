/**
 * `npm run measure -- reconnect`: MQTT devices with TLS and a password all connect to one node of three, as after an outage. The baseline
 * is a TLS server that admits everyone. All devices run in this process, which may be what limits both rates.
 */
import { writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { connect, createSecureContext, type TLSSocket } from 'node:tls';
import { Cleanup } from '../../harness/cleanup.js';
import { freePorts } from '../../harness/free-ports.js';
import { writeOutput } from '../../harness/output-paths.js';
import { compiled } from '../../harness/package-root.js';
import { cpuMeter } from '../../harness/process-cost.js';
import { script } from '../../harness/script.js';
import { encode } from '../../src/brokers/mqtt/packets.js';
import { issue, issueAuthority, newKey } from '../../src/cli/setup/certificates.js';
import { integerArgument } from '../../src/input/argument.js';
import { jsonText } from '../machine/workspace.js';
import { startServer } from '../peers/server.js';
import type { ReconnectOutcome as Outcome, ReconnectResult } from './results/program-results.js';

const RETRY_MS = 1000;
const GIVE_UP_MS = 300_000;
const STARTED_PER_TURN = 100;
const TARGET = { attemptsEach: 1.2, ofBareRate: 0.8 };
const COUNTERS = /^varve_listener_(?:tls_handshakes|password_hashes|dropped_connections)_total.*/gm;
const BARE_SERVER = `
  const [key, cert] = ['key', 'cert'].map((name) => fs.readFileSync(name));
  const admit = (socket) => socket.on('error', () => {}).once('data', () => socket.write(Buffer.of(32, 2, 0, 0)));
  tls.createServer({ key, cert }, admit).listen(process.argv[1], '127.0.0.1', 65535, () => console.error('"ready"'));`;

const { count, userEach, timeoutMs, bare, checkout, json } = script(
  'measure reconnect',
  'devices that all log in at once',
)
  .option('--count <n>', 'devices', integerArgument(1, 25_000), 12_000)
  .option('--user-each', 'one user for each device, instead of one for all')
  .option('--timeout-ms <ms>', 'when a device gives up an attempt', integerArgument(100, GIVE_UP_MS), 30_000)
  .option('--no-bare', 'leave out the bare TLS server')
  .option('--checkout <dir>', 'run the nodes of another built checkout')
  .option('--json <file>', 'where the result goes as JSON')
  .parse()
  .opts<{ count: number; userEach?: true; timeoutMs: number; bare: boolean; checkout?: string; json?: string }>();

const [caKey, key] = [newKey(), newKey()];
const ca = { key: caKey, certificate: await issueAuthority('measure', caKey) };
const cert = await issue(ca, { commonName: 'broker', hosts: ['127.0.0.1'] }, key, 1);
const secureContext = createSecureContext({ ca: ca.certificate });
const users = Array.from({ length: userEach ? count : 1 }, (_, i) => `user-${i}`);

/** @returns the device's socket, or why the attempt failed */
function attempt(port: number, device: number): Promise<TLSSocket | string> {
  const username = users[device % users.length]!;
  const login = { clientId: `device-${device}`, keepalive: 600, username, password: Buffer.from(`of-${username}`) };
  return new Promise((settle) => {
    let stage = 'TCP connect';
    const socket = connect({ host: '127.0.0.1', port, secureContext });
    const end = (failure?: string): void => {
      clearTimeout(timer);
      settle(failure === undefined ? socket : `${failure} in the ${stage}`);
      if (failure !== undefined) socket.destroy();
    };
    const timer = setTimeout(end, timeoutMs, 'timed out');
    socket.once('connect', () => (stage = 'TLS handshake'));
    socket.once('secureConnect', () => {
      stage = 'login';
      socket.write(encode({ cmd: 'connect', ...login }, 4));
    });
    socket.once('data', (connack: Buffer) => end(connack[3] === 0 ? undefined : `refused with code ${connack[3]}`));
    socket.on('error', ({ code = 'failed' }: NodeJS.ErrnoException) => end(code)).once('close', () => end('closed'));
  });
}

async function connectAll(name: string, port: number, pids: readonly number[]): Promise<Outcome> {
  const meters = [process.pid, ...pids].map((pid) => cpuMeter(() => [pid]));
  const began = performance.now();
  const failures = new Map<string, number>();
  let attempts = 0;
  const device = async (i: number): Promise<TLSSocket | undefined> => {
    for (; performance.now() - began < GIVE_UP_MS; await delay(RETRY_MS)) {
      attempts++;
      const result = await attempt(port, i);
      if (typeof result !== 'string') return result;
      failures.set(result, (failures.get(result) ?? 0) + 1);
    }
    return undefined;
  };
  const devices: Promise<TLSSocket | undefined>[] = [];
  while (devices.length < count) if (devices.push(device(devices.length)) % STARTED_PER_TURN === 0) await delay(1);
  const connected = (await Promise.all(devices)).filter((socket) => socket?.destroyed === false).length;
  const seconds = (performance.now() - began) / 1000;
  console.log(`${name}: ${connected} of ${count} devices in ${seconds.toFixed(1)} s and ${attempts} attempts`);
  const cpuMs = meters.map((cores) => ((cores() ?? Number.NaN) * seconds * 1000) / count);
  const [own, ...servers] = cpuMs.map((ms) => ms.toFixed(1));
  console.log(`  CPU per device: ${own} ms in the client, ${servers.join(' + ')} ms in the servers`);
  for (const [failure, times] of failures) console.log(`  ${times} ${failure}`);
  return { connected, attempts, seconds, perSecond: connected / seconds, cpuMsPerDevice: cpuMs[1]! };
}

/** Runs Node.js once for each list of arguments, while `measure` lasts. */
async function withServers(
  commands: readonly string[][],
  measure: (pids: number[]) => Promise<Outcome>,
): Promise<Outcome> {
  const cleanup = new Cleanup();
  const files = {
    key,
    cert,
    users: `users:\n${users.map((user) => `  ${user}: { password: of-${user} }\n`).join('')}`,
  };
  try {
    const servers = commands.map((args, i) => {
      const folder = cleanup.folder();
      for (const [name, text] of Object.entries(files)) writeFileSync(join(folder, name), text, { mode: 0o600 });
      return startServer({ name: `server-${i + 1}`, command: process.execPath, args, folder }, cleanup);
    });
    await Promise.all(servers.map((server) => server.logged('"ready"')));
    return await measure(servers.map(({ pid }) => pid!));
  } finally {
    await cleanup.finish();
  }
}

async function measureVarve(): Promise<Outcome> {
  const ports = await freePorts(9);
  const at = (i: number): string => `127.0.0.1:${ports[i]}`;
  const commands = [0, 1, 2].map((i) => [
    checkout === undefined ? compiled('src/cli/main.js') : resolve(checkout, 'dist/src/cli/main.js'),
    ...`node --id ${i + 1} --cluster-id measure --data data --format-if-missing --peers 1@${at(0)},2@${at(1)},3@${at(2)}
      --listen ${at(i)} --mqtt-listen ${at(3 + i)} --metrics-listen ${at(6 + i)} --users-file users
      --mqtt-tls-cert-file cert --mqtt-tls-key-file key --mqtt-max-connections ${2 * count}`.split(/\s+/),
  ]);
  return withServers(commands, async (pids) => {
    // A cluster's first client creates the broker's topics, which exist after an outage. The measured node stays cold.
    for (let i = 0; i < 10; i++) if (typeof (await attempt(ports[4]!, count)) !== 'string') break;
    const outcome = await connectAll('varve', ports[3]!, pids);
    const metrics = await (await fetch(`http://${at(6)}/metrics`)).text();
    for (const [line] of metrics.matchAll(COUNTERS)) console.log(`  ${line}`);
    return outcome;
  });
}

async function measureBare(): Promise<Outcome> {
  const [port] = await freePorts(1);
  return withServers([['-e', BARE_SERVER, `${port}`]], (pids) => connectAll('bare', port!, pids));
}

const varve = await measureVarve();
if (varve.connected < count || varve.attempts > TARGET.attemptsEach * count) process.exitCode = 1;
const baseline = bare ? await measureBare() : undefined;
if (baseline !== undefined) {
  console.log(`Varve has ${(varve.perSecond / baseline.perSecond).toFixed(2)} of the bare server's rate`);
  // The bare server hashes nothing, so its rate is no target for a hash per device.
  if (!userEach && varve.perSecond < TARGET.ofBareRate * baseline.perSecond) process.exitCode = 1;
}
const result: ReconnectResult = { devices: count, userEach: userEach === true, varve, bare: baseline };
if (json !== undefined) writeOutput(json, jsonText(result));
