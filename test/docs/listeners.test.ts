// Each listener's page begins with a command and a program. They run as the page says, twice, with the page's common tasks.
import { execFile } from 'node:child_process';
import { symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { expect, onTestFinished, test } from 'vitest';
import { clientSettings } from '../../bench/clients/client-settings.js';
import { ACTIVEMQ_CLIENT } from '../../bench/peers/activemq.js';
import { install } from '../../bench/peers/install.js';
import { ROCKETMQ_CLIENT } from '../../bench/peers/rocketmq.js';
import { freePorts } from '../../harness/free-ports.js';
import { startVarve, stop, workIn } from '../cli/varve.js';
import { documentedOutput } from '../example-project.js';
import { onRequest } from '../requirements.js';
import { temporaryDirectory } from '../temporary-directory.js';
import { blocksOf, commandsOf, root, withTasks } from './pages.js';

const pathOf = (file: string) => fileURLToPath(new URL(file, root));

/** The settings that the benchmark prints for kafkajs. `test/clients/kafka/restarts` runs them. */
const KAFKAJS_BLOCK = `${clientSettings('kafkajs', {}).text}\n`;

test('kafka.md gives kafkajs the settings that the benchmark prints', () => {
  expect(blocksOf('docs/reference/kafka.md', 'js')).toContain(KAFKAJS_BLOCK);
});

/** Runs the page's program twice against the page's `varve dev`, on free ports. */
async function expectDocumentedOutput(
  page: string,
  port: number,
  language: string,
  file: string,
  run: string,
  libraries: object,
) {
  const path = `docs/reference/${page}.md`;
  const [freePort] = await freePorts(3, { consecutive: true });
  const blocks = blocksOf(path, language).filter((block) => block !== KAFKAJS_BLOCK);
  const code = withTasks(blocks).replace(`:${port}`, `:${freePort}`);
  const folder = temporaryDirectory();
  writeFileSync(join(folder, file), code);
  for (const [name, target] of Object.entries(libraries)) symlinkSync(target, join(folder, name));

  const [command] = commandsOf(blocksOf(path, 'sh')[0]);
  const args = [...command, `${freePort}`, '--port', '0', '--no-http', '--', 'sh', '-c', `${run} && ${run} >/dev/null`];
  const running = promisify(execFile)(process.execPath, [pathOf('dist/src/cli/main.js'), ...args], { cwd: folder });
  onTestFinished(() => void running.child.kill());
  const { stdout } = await running;
  expect(stdout).toBe(documentedOutput(code));
}

test.each([
  ['kafka', 9092],
  ['amqp', 5672],
  ['mqtt', 1883],
])('the program of %s.md prints its documented output', (page, port) =>
  expectDocumentedOutput(page, port, 'js', 'hello.mjs', 'node hello.mjs', { node_modules: pathOf('node_modules') }),
);

test.each([
  ['activemq', 61_616, ACTIVEMQ_CLIENT],
  ['rocketmq', 9876, ROCKETMQ_CLIENT],
])(
  'the Java program of %s.md prints its documented output',
  { ...onRequest('JAVA'), timeout: 300_000 },
  (page, port, client) => {
    const libs = join(install(client, console.error), 'libs');
    return expectDocumentedOutput(page, port, 'java', 'Hello.java', "java -cp 'libs/*' Hello.java", { libs });
  },
);

test.each([
  ['the node of configuration.md', 'configuration', '--kafka-listen'],
  ['the cluster of kafka.md', 'kafka', '--kafka'],
])('%s serves the program of kafka.md, and keeps its record through a restart', async (_, page, flag) => {
  const [port, , , nodePort] = await freePorts(4, { consecutive: true });
  const documented = blocksOf(`docs/reference/${page}.md`, 'sh')
    .flatMap(commandsOf)
    .find((words) => words.includes(flag))!
    .map((word) => word.replace(':9092', `:${port}`).replace(':9101', `:${nodePort}`));
  const command = page === 'kafka' ? [...documented, `${port}`, '--port', '0', '--no-http'] : documented;
  const code = blocksOf('docs/reference/kafka.md', 'js')[0].replace(':9092', `:${port}`);
  workIn(temporaryDirectory());
  symlinkSync(pathOf('node_modules'), 'node_modules');

  // The second program sends another value as a new group, so only the first one's record gives the documented output.
  for (const program of [code, code.replace("'tea'", "'coffee'").replace("'billing'", "'audit'")]) {
    const { child } = await startVarve(...command);
    writeFileSync('hello.mjs', program);
    const { stdout } = await promisify(execFile)(process.execPath, ['hello.mjs']);
    expect(stdout).toBe(documentedOutput(code));
    expect(await stop(child, 'SIGINT')).toBe(0);
  }
});
