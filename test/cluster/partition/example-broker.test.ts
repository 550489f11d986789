/** The example of docs/reference/broker-api.md, as three processes. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { expect, onTestFinished, test } from 'vitest';
import { compileExample } from '../../example-project.js';
import { freePorts, until } from '../harness.js';

/** Loaded before the example. With the default journal, each node would write 128 MiB of zeros. */
const SMALL_JOURNAL = `
  import { Node } from 'varve';
  const { start } = Node;
  Node.start = (options) => start({ ...options, store: { journalFileBytes: 2 ** 18 } });`;

async function startBroker(project: string, ports: number[], id: number) {
  const env = { ...process.env, PORTS: ports.join(',') };
  const child = spawn(process.execPath, ['--import=./small-journal.js', 'broker.js', `${id}`], {
    cwd: project,
    env,
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  const exited = once(child, 'exit');
  const kill = async () => void (child.kill('SIGKILL') && (await exited));
  onTestFinished(kill);
  const port = Number(/port (\d+)/.exec(String(await once(child.stdout, 'data')))[1]);
  const socket = connect(port, '127.0.0.1').on('error', () => {});
  const lines = createInterface({ input: socket })[Symbol.asyncIterator]();
  const ask = async (request: string) => {
    socket.write(`${request}\n`);
    const response: string[] = [];
    while (!/^(OK|ERROR)/.test(response.at(-1))) response.push((await lines.next()).value ?? 'ERROR closed');
    return response;
  };
  return { address: `127.0.0.1:${port}`, kill, ask };
}

test('the example broker stores each word once while its leader is killed, and sends readers to the leader', async () => {
  const project = await compileExample('broker');
  writeFileSync(join(project, 'small-journal.js'), SMALL_JOURNAL);
  const ports = await freePorts(3);
  let brokers = await Promise.all([1, 2, 3].map((id) => startBroker(project, ports, id)));
  await until('all nodes have joined', async () => (await brokers[0].ask('CREATE orders 2'))[0] === 'OK');
  expect(await brokers[1].ask('PUT orders 0 a b')).toEqual(['OK 0']);
  expect(await brokers[2].ask('PUT nothing 0 a')).toEqual([expect.stringMatching(/^ERROR UNKNOWN_TOPIC/)]);
  expect(await brokers[2].ask('PUT orders x a')).toEqual([expect.stringMatching(/^ERROR INVALID_ARGUMENT/)]);

  /** Returns the broker to which the other brokers redirect readers. */
  const leader = async () => {
    let found = brokers[0];
    await until('all name one leader', async () => {
      const answers = await Promise.all(brokers.map(async ({ ask }) => (await ask('GET orders 0@1'))[0]));
      found = brokers[answers.indexOf('WORD 0 1 b')];
      return answers.filter((answer) => answer === `MOVED 0 ${found?.address}`).length === brokers.length - 1;
    });
    return found;
  };
  const first = await leader();
  brokers = brokers.filter((broker) => broker !== first);
  const words = ['a', 'b'];
  for (let i = 0; i < 10; i++) {
    const put = brokers[0].ask(`PUT orders 0 w${i}`);
    if (i === 5) await first.kill();
    expect(await put).toEqual([`OK ${words.length}`]);
    words.push(`w${i}`);
  }
  const { ask } = await leader();
  expect(await ask('GET orders 0@0')).toEqual([...words.map((word, offset) => `WORD 0 ${offset} ${word}`), 'OK']);
  expect(await brokers[1].ask('TRIM orders 0 11')).toEqual(['OK 11']);
  expect(await ask('GET orders 0@0')).toEqual(['FAILED 0 OFFSET_OUT_OF_RANGE', 'OK']);
});
