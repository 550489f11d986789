/**
 * Runs Apache's rocketmq-e2e against three nodes, or with --reference against RocketMQ. ROCKETMQ_E2E names its compiled module java/e2e-v4,
 * which must have its classes in target/classes and target/test-classes, and its jars in target/libs. Without it, this exits with 3.
 *
 * Everything runs in a network namespace that has only loopback. The classes that name an outside host are left out.
 */
import { spawnSync } from 'node:child_process';
import { openSync } from 'node:fs';
import { delimiter, join, resolve } from 'node:path';
import { createInterface } from 'node:readline';
import { Cleanup } from '../../../dist/harness/cleanup.js';
import suite, { JVM_FLAGS } from './suite.mjs';

const LEFT_OUT = '.*InitTest';
const TESTS_AT_ONCE = 4;
const LIMIT_MS = 1_800_000;
/** The tests that must fail on Varve, each with its entry of differences.mjs. */
const DIFFERENT = new Map([
  ['OrderMessageTest.testConsumeGlobalOrderMessage', 'A producer sees each queue once for each node'],
  ['OrderMessageTest.testConsumePartitionOrderMessage', 'A producer sees each queue once for each node'],
  ['PullParamTest.testNormal_pull_receive_maxsize_sync', 'A pull returns as many messages as it asks for'],
]);

const isReference = process.argv.includes('--reference');
if (!process.env.ROCKETMQ_E2E) {
  console.log('skipped rocketmq-e2e: set ROCKETMQ_E2E to its compiled module java/e2e-v4');
  process.exit(3);
}
// RocketMQ gets a namespace when it is started.
if (!isReference && !process.argv.includes('--isolated')) {
  const inNamespace = ['--user', '--map-root-user', '--net', 'sh', '-c', 'ip link set lo up && exec "$@"', 'sh'];
  process.exit(spawnSync('unshare', [...inNamespace, ...process.argv, '--isolated'], { stdio: 'inherit' }).status ?? 1);
}

const module = resolve(process.env.ROCKETMQ_E2E);
const [tests, ...others] = ['test-classes', 'classes', 'libs/*'].map((name) => join(module, 'target', name));
const cleanup = new Cleanup();
cleanup.keepFolders = true;
try {
  const context = { folder: cleanup.folder(), cleanup, say: console.log, launcher: [] };
  const addresses = await (isReference ? suite.startReference(context) : suite.startVarve(context));
  const [command, ...args] = [
    ...context.launcher,
    ...['java', ...JVM_FLAGS, '-cp', [tests, ...others].join(delimiter)],
    // The suite takes only one name server.
    `-DnamesrvAddr=${addresses.split(';')[0]}`,
    '-Djunit.jupiter.execution.parallel.config.strategy=fixed',
    `-Djunit.jupiter.execution.parallel.config.fixed.parallelism=${TESTS_AT_ONCE}`,
    ...[join(import.meta.dirname, 'E2e.java'), tests, LEFT_OUT],
  ];
  const log = join(context.folder, 'e2e.log');
  const stdio = ['ignore', 'pipe', openSync(log, 'a')];
  const child = cleanup.spawn(command, args, { cwd: module, stdio, detached: true, timeout: LIMIT_MS });
  const ended = new Promise((done) => child.once('exit', done));
  const counts = { passed: 0, listed: 0, wrong: 0 };
  for await (const line of createInterface({ input: child.stdout })) {
    const hasPassed = line.endsWith(': passed');
    const isListed = !isReference && DIFFERENT.has(line.split(':')[0]);
    const verdict = hasPassed === isListed ? 'wrong' : hasPassed ? 'passed' : 'listed';
    counts[verdict]++;
    if (verdict === 'wrong') console.log(`  ✗ ${line.slice(0, 300)}${isListed ? ', but is listed as different' : ''}`);
  }
  const isOk = (await ended) === 0 && counts.passed > 0 && counts.wrong === 0;
  const summary = `${counts.passed} passed, ${counts.listed} listed as different, ${counts.wrong} wrong`;
  console.log(isOk ? `ok      rocketmq-e2e: ${summary}` : `FAILED  rocketmq-e2e: ${summary}; see ${log}`);
  cleanup.keepFolders = !isOk;
  process.exitCode = isOk ? 0 : 1;
} finally {
  await cleanup.finish();
}
