// Follows docs/guides/hosts.md under load: three hosts that the release has set up are upgraded, go from one node to four, are
// restarted, and go back to two. The test stands in for systemd. Opt-in, as rolling-upgrade.test.ts.
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect, onTestFinished, test, vi } from 'vitest';
import { freePorts } from '../../harness/free-ports.js';
import { folderHost } from '../deploy/folder-host.js';
import { blocksOf } from '../docs/pages.js';
import { temporaryDirectory } from '../temporary-directory.js';
import { buildRelease, loadPackage, ROOT } from './release.mjs';
import { onRequest } from '../requirements.js';

const PARTITIONS = 12;

test('hosts of the release get more nodes and restart, and no send fails', {
  ...onRequest('UPGRADE'),
  timeout: 900_000,
}, async () => {
  const [restarting, raising, balancing, lowering] = blocksOf('docs/guides/hosts.md', 'sh');
  const [release, cwd] = [buildRelease(), temporaryDirectory()];
  const file = (name: string) => join(cwd, 'varve-cluster', name);
  let program = join(release, 'scripts/varve.mjs');
  const varve = () => `'${process.execPath}' '${program}' "$@"`;
  const shell = (script: string) =>
    promisify(execFile)('sh', ['-ec', `varve() { ${varve()}; }; ssh() { :; }; ${script}`], {
      cwd,
      timeout: 300_000,
    }).then(
      ({ stdout }) => stdout,
      ({ message, stdout }) => Promise.reject(new Error(message + stdout)),
    );
  const asAdmin = (script: string) => shell(`. varve-cluster/admin/env; ${script}`);

  const names = ['127.0.0.1', '127.0.0.2', '127.0.0.3'];
  const hosts = names.map((name) => ({ name, ...folderHost(file(`hosts/${name}`)), enabled: [] }));
  const running = new Map();
  const errors: unknown[] = [];
  const start = ({ etc }, id: number) => {
    const flags = ['--config', `${etc}/varve/node-${id}.yaml`, '--journal-file-bytes', '4MiB', '--log-level', 'error'];
    const child = spawn(process.execPath, [program, 'node', ...flags]);
    child.stderr.on('data', (text) => errors.push(`${text}`));
    running.set(id, child);
    return Promise.race([once(child.stdout, 'data'), once(child, 'close')]);
  };
  const stop = (ids: number[], signal = 'SIGTERM') =>
    Promise.all(ids.map((id) => running.get(id)?.kill(signal) && once(running.get(id), 'close')));
  const restart = async (host) => {
    await asAdmin(restarting.replace('host1 host2 host3', host.name));
    await stop(host.enabled);
    await Promise.all(host.enabled.map((id) => start(host, id)));
    expect(errors).toEqual([]);
  };
  const install = async (host) => {
    const { code, output, enabled, started, stopped } = await host.install(varve());
    expect(code, output).toBe(0);
    host.enabled = enabled;
    await stop(stopped);
    for (const id of started) if (!running.has(id)) await start(host, id);
    if (output.includes('restart varve.target')) await restart(host);
  };
  onTestFinished(() => stop([...running.keys()], 'SIGKILL'));

  const [port] = await freePorts(13, { consecutive: true });
  await shell(
    `varve cluster init ${names} --data ${cwd} --port ${port} --metrics-port ${port + 4} --kafka ${port + 8} --amqp ${port + 12}`,
  );
  await Promise.all(hosts.map(install));
  await asAdmin(`varve cluster found; varve topic create orders --partitions ${PARTITIONS} --replicas 3`);

  const { Admin, Consumer, Producer } = loadPackage(release);
  const tls = { caFile: file('ca.pem'), certFile: file('admin/admin.pem'), keyFile: file('admin/admin.key') };
  const options = { brokers: names.map((name) => `${name}:${port}`), tls };
  const [admin, producer] = [new Admin(options), new Producer(options)];
  const sends: Promise<string>[] = [];
  const load = setInterval(() => {
    const [value, partition] = [`${sends.length}`, sends.length % PARTITIONS];
    sends.push(
      producer.send({ topic: 'orders', partition, value }).then(
        ({ offset }) => `${partition} ${offset} ${value}`,
        (error) => errors.push(error),
      ),
    );
  }, 20);
  onTestFinished(() => Promise.all([clearInterval(load), admin.close(), producer.close()]));
  const expectSpread = async (nodes: number) => {
    const [{ partitions }] = await admin.describeTopics(['orders']);
    expect(new Set(partitions.flatMap(({ replicas }) => replicas)).size).toBe(nodes);
    for (const { replicas } of partitions) expect(replicas.map((id) => id % 3).sort()).toEqual([0, 1, 2]);
  };

  program = join(ROOT, 'scripts/varve.mjs');
  for (const host of hosts) await restart(host);
  const additions = (await asAdmin(raising)).match(/varve node add .*/g);
  for (const host of hosts) await install(host);
  await asAdmin(additions.join('\n'));
  await vi.waitFor(
    async () => expect((await admin.describeCluster()).nodes.filter(({ isUp }) => isUp)).toHaveLength(12),
    60_000,
  );
  await asAdmin(balancing);
  await vi.waitFor(() => expectSpread(12), 60_000);
  for (const host of hosts) await restart(host);

  const [lower, remove] = lowering.split('\n');
  await asAdmin(lower);
  await expect(install(hosts[0])).rejects.toThrow('node 7 is still a member');
  await asAdmin(remove);
  for (const host of hosts) await install(host);
  await expectSpread(6);

  clearInterval(load);
  const acknowledged = await Promise.all(sends);
  expect(errors).toEqual([]);
  const consumer = new Consumer({ ...options, topic: 'orders', from: 'earliest' });
  onTestFinished(() => consumer.close());
  const stored: string[] = [];
  await vi.waitFor(async () => {
    for (const { partition, offset, value } of await consumer.poll()) stored.push(`${partition} ${offset} ${value}`);
    expect(stored.toSorted()).toEqual(acknowledged.toSorted());
  }, 60_000);
});
