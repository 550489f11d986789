/** `varve node`, `format` and `status`. A `varve node` that starts is a real process. */
import { existsSync } from 'node:fs';
import { mkdir, readdir, writeFile } from 'node:fs/promises';
import { setFlagsFromString } from 'node:v8';
import { pino } from 'pino';
import { beforeEach, describe, expect, onTestFinished, test, vi } from 'vitest';
import { COMMANDS, SUMMARIES } from '../../src/cli/program.js';
import type { NodeStatus } from '../../src/cluster/status.js';
import { Node } from '../../src/main.js';
import { dial } from '../../src/rpc/dial.js';
import { FrameType } from '../../src/rpc/protocol.js';
import { batchOf, CLIENT, freePorts, TestClient, until } from '../cluster/harness.js';
import { openStore } from '../store/small-store.js';
import { temporaryDirectory } from '../temporary-directory.js';
import { startVarve, stop, varve, workIn } from './varve.js';

beforeEach(() => workIn(temporaryDirectory()));

async function clientOf(port: number): Promise<TestClient> {
  return new TestClient((await dial({ host: '127.0.0.1', port, handshake: CLIENT })).connection);
}

const single = (data: string, ...more: string[]): string[] => [
  ...['--id', '1', '--cluster-id', 'demo', '--data', data, '--listen', '127.0.0.1:0', '--topic', 'events:partitions=2'],
  ...more,
];

async function expectNoStart(args: string[], stderr: RegExp): Promise<void> {
  // The log would bypass `process.stderr`, and the command sets a V8 flag before it starts the node.
  const log = vi.spyOn(pino, 'destination').mockImplementation(() => ({ write: (line) => process.stderr.write(line) }));
  const ended = await varve('node', '--journal-file-bytes', '1MiB', ...args);
  log.mockRestore();
  setFlagsFromString('--heap-growing-percent=0');
  expect(ended).toEqual({ code: 1, stdout: '', stderr: expect.stringMatching(stderr) });
}

function startNode(dataDirectory: string, more = {}): Promise<Node> {
  const [listen, store] = [{ host: '127.0.0.1', port: 0 }, { journalFileBytes: 1 << 20 }];
  return Node.start({ nodeId: 1, clusterId: 'demo', dataDirectory, listen, store, ...more });
}

describe('varve node', () => {
  test('takes settings from a file and flags, serves status and metrics, refuses a directory or port in use, and keeps its data over SIGTERM', async () => {
    await writeFile(
      'node.yaml',
      'id: 1\nclusterId: from-file\ndata: d1\nlisten: 127.0.0.1:0\ntopics:\n  - name: events\n    partitions: 2\nformatIfMissing: true\n',
    );
    const flags = '--config node.yaml --cluster-id demo --metrics-listen 127.0.0.1:0 --journal-file-bytes 1MiB';
    const { child, line } = await startVarve('node', ...flags.split(' '));
    const ready = JSON.parse(line);
    expect(ready).toMatchObject({ event: 'ready', clusterId: 'demo', nodeId: 1 });
    const [broker, metrics] = [ready.port, ready.metricsPort].map((port) => `127.0.0.1:${port}`);
    await until('it is ready', async () => (await fetch(`http://${metrics}/readyz`)).ok);
    expect(await (await fetch(`http://${metrics}/metrics`)).text()).toContain(
      'varve_node_info{node="1",cluster="demo"',
    );
    expect((await varve('status', '--broker', broker)).stdout).toMatch(/node 1 of cluster demo[\s\S]*events-1/);
    const { stdout } = await varve('status', '--broker', broker, '--json');
    expect(JSON.parse(stdout)).toMatchObject({ nodeId: 1, pid: ready.pid, partitions: [{}, {}] });

    await expectNoStart(single('d1'), /^varve: DIRECTORY_LOCKED: .*\n$/);
    await expectNoStart(
      single('d2', '--format-if-missing', '--log-level', 'silent').map((word) => word.replace('127.0.0.1:0', broker)),
      new RegExp(`^varve: INVALID_CONFIG: cannot listen on ${broker}.*\\n$`),
    );
    await expectNoStart(
      single('d3', '--format-if-missing', '--metrics-listen', metrics),
      /varve: INVALID_CONFIG: cannot serve metrics .*\n$/,
    );
    // The node closed its store before it exited.
    expect((await varve('inspect', 'd3')).stdout).toContain('Opening it needs no recovery.');

    await until('the node leads', async () => (await statusOf(ready.port)).partitions[0]!.highWatermark > 0);
    await (await clientOf(ready.port)).produce(batchOf('kept'));
    const { highWatermark } = (await statusOf(ready.port)).partitions[0]!;
    expect(await stop(child, 'SIGTERM')).toBe(0);

    const second = await startNode('d1');
    onTestFinished(() => second.close());
    await until(
      'the node leads in a term of its own',
      async () => (await statusOf(second.port)).partitions[0]!.highWatermark > highWatermark,
    );
    expect(await (await clientOf(second.port)).readAll()).toEqual(['kept']);
    expect((await statusOf(second.port)).partitions[0]!.recovery.clean).toBe(true);
  });

  test('explains what to do if the directory is not formatted', async () => {
    await expectNoStart(
      single('nowhere'),
      /^varve: DIRECTORY_MISSING: .*varve format --data nowhere --id 1 --cluster-id demo.*\n$/,
    );
    expect(existsSync('nowhere')).toBe(false);
  });

  test.each([
    [2, 'demo'],
    [1, 'other'],
  ])('refuses the directory of node %s of cluster %s', async (nodeId, clusterId) => {
    await (await openStore('d', { create: true, nodeId, clusterId })).close();
    await expectNoStart(single('d'), /^varve: DIRECTORY_MISMATCH: .*\n$/);
  });

  test.each<[string, string[], RegExp]>([
    ['an unknown flag', ['--idd', '1'], /INVALID_CONFIG: unknown option '--idd' \(Did you mean --id\?\)/],
    ['a flag that is no number', ['--id', 'one'], /INVALID_CONFIG: .*invalid value "one"/],
    ['a missing flag', ['--id', '1'], /INVALID_CONFIG: --cluster-id <name> is missing.*--data .*--listen /],
    [
      'a topic that leaves the directory',
      single('d', '--topic', '../up', '--format-if-missing'),
      /INVALID_TOPIC: invalid topic name "\.\.\/up"/,
    ],
    [
      'a limit of a topic',
      single('d', '--format-if-missing', '--topic', 'a:segmentBytes=1'),
      /INVALID_CONFIG: .*--topic.* segmentBytes: invalid size "1"/,
    ],
    [
      'a limit of the store',
      single('d', '--format-if-missing', '--async-max-ms', '0'),
      /INVALID_CONFIG: .*--async-max-ms.* "0": expected 1ms to/,
    ],
    [
      'a journal below two files',
      single('d', '--format-if-missing', '--journal-max-bytes', '1MiB'),
      /INVALID_CONFIG: store: invalid journalMaxBytes/,
    ],
    ['an unknown setting of a topic', single('d', '--topic', 'a:flsh=sync'), /did you mean "flush"/],
    [
      'plain text beyond loopback',
      single('d').map((word) => word.replace('127.0.0.1', '0.0.0.0')),
      /INVALID_CONFIG: .*--allow-plaintext/,
    ],
    ['a file that is not there', ['--config', 'none.yaml'], /INVALID_CONFIG: cannot read none.yaml/],
    ['a stray word', [...single('d'), 'extra'], /INVALID_CONFIG: unknown command "varve node extra"/],
  ])('%s exits with 2 and a one-line error', async (_, args, line) => {
    const { code, stdout, stderr } = await varve('node', ...args);
    expect(code).toBe(2);
    expect(stdout).toBe('');
    expect(stderr).toMatch(/^varve: [^\n]*\n$/);
    expect(stderr).toMatch(line);
    expect(existsSync('d')).toBe(false);
  });
});

describe('varve format', () => {
  test('creates a directory that a node accepts, and changes nothing when it refuses', async () => {
    const format = (data: string, id: string) => varve('format', '--data', data, '--id', '1', '--cluster-id', id);
    const made = await format('d1', '007');
    expect(made.code).toBe(0);
    expect(JSON.parse(made.stdout)).toMatchObject({ event: 'formatted', nodeId: 1, clusterId: '007' });
    expect(await format('d1', '007')).toMatchObject({
      code: 1,
      stderr: expect.stringMatching(/^varve: DIRECTORY_MISMATCH: d1 is already formatted.*\n$/),
    });
    await (await startNode('d1', { clusterId: '007' })).close();
    await mkdir('music');
    await writeFile('music/song', 'la');
    const before = await readdir('.', { recursive: true });
    expect(await format('d1', '007')).toMatchObject({ code: 1, stderr: expect.stringContaining('already formatted') });
    expect(await format('music', 'demo')).toMatchObject({
      code: 1,
      stderr: expect.stringContaining('not empty (song)'),
    });
    expect(await format('d2', '')).toMatchObject({ code: 2, stderr: expect.stringContaining('the cluster id ""') });
    expect(await readdir('.', { recursive: true })).toEqual(before);
  });
});

describe('varve status', () => {
  test('names the nodes that a new cluster is waiting for', async () => {
    const [port, other] = await freePorts(2);
    const peers = [port, other].map((each, i) => ({ id: i + 1, host: '127.0.0.1', port: each }));
    const node = await startNode('d1', {
      listen: { host: '127.0.0.1', port },
      peers,
      topics: [{ name: 'events' }],
      formatIfMissing: true,
    });
    const { stdout } = await varve('status', '--broker', `127.0.0.1:${port}`);
    await node.close();
    expect(stdout).toMatch(/^NOT READY: the first start of the cluster is waiting for 2$/m);
  });

  test('prints one line and exits with 1 if no node answers', async () => {
    const [port] = await freePorts(1);
    const { code, stderr } = await varve('status', '--broker', `127.0.0.1:${port}`);
    expect(code).toBe(1);
    expect(stderr).toMatch(/^varve: CONNECTION_LOST: .*ECONNREFUSED.* Is the node running, .*\n$/);
  });
});

test.each(['node', 'format', 'status'])('varve %s --help has an example', async (name) => {
  const { code, stdout } = await varve(name, '--help');
  expect(code).toBe(0);
  expect(stdout).toContain(`$ varve ${name}`);
});

test('varve --help groups the commands by use, and names their subcommands', async () => {
  const { stdout } = await varve('--help');
  const group = (heading: string) => stdout.split('\n\n').find((each) => each.startsWith(heading));
  expect(group('Benchmark:')).toMatch(/^ {2}bench /m);
  expect(group('Test crash recovery:')).toMatch(/^ {2}torture /m);
  expect(group('Operate a cluster:')).toMatch(/drain,.*can-stop/s);
  expect(group('Commands:')).toBeUndefined();
});

test("the list of commands has each one's description or subcommands", async () => {
  expect(Object.keys(SUMMARIES)).toEqual([...COMMANDS.keys()]);
  for (const [name, load] of COMMANDS) {
    const command = await load();
    const subcommands = command
      .createHelp()
      .visibleCommands(command)
      .map((each) => each.name())
      .filter((each) => each !== 'help');
    if (subcommands.length === 0) expect(SUMMARIES[name]).toBe(command.description());
    else expect(SUMMARIES[name].split(': ').at(-1)).toBe(subcommands.join(', '));
  }
});

async function statusOf(port: number): Promise<NodeStatus> {
  const { connection } = await clientOf(port);
  try {
    return (await connection.request(FrameType.Status, [])).header[0] as NodeStatus;
  } finally {
    connection.destroy();
  }
}
