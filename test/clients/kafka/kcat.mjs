/** The scenarios of suite.mjs with kcat. It cannot create topics or set timestamps, so raw requests do that. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { batch, describeBatches, T0 } from './requests/batches.mjs';
import { Fetch } from './requests/protocol.mjs';
import { Session } from './requests/session.mjs';
import { address, brokers, prefix, print, range, span, until } from './scenario.mjs';

const session = new Session(brokers, prefix, 'kcat');

/** A running kcat, with what it has printed so far. */
function start(...args) {
  const child = spawn('kcat', ['-b', address, '-m', '60', '-X', 'fetch.wait.max.ms=100', ...args]);
  const running = { child, stdout: '', stderr: '', exited: once(child, 'close').then(([code]) => code) };
  for (const stream of ['stdout', 'stderr']) child[stream].on('data', (data) => (running[stream] += data));
  return running;
}

const linesOf = ({ stdout }) => stdout.split('\n').slice(0, -1);

async function run(args, input = '') {
  const running = start(...args);
  running.child.stdin.end(input);
  if ((await running.exited) !== 0) throw new Error(`kcat ${args.join(' ')} failed: ${running.stderr}`);
  return linesOf(running);
}

const write = (topic, input, ...args) => run(['-P', '-t', topic, '-X', 'enable.idempotence=true', ...args], input);
const read = (topic, format, ...args) => run(['-C', '-t', topic, '-e', '-f', `${format}\n`, ...args]);

async function produce() {
  const topic = await session.topic('produce');
  const { name } = topic;
  for (const codec of ['none', 'gzip', 'snappy', 'lz4', 'zstd']) {
    const input = `${codec}:x\n${codec}:${'x'.repeat(1000)}\n${codec}:\n`;
    await write(name, input, '-X', `compression.codec=${codec}`, '-K:', '-Z', '-H', 'h=1');
  }
  for (const line of await read(name, '%o %k %S %h', '-X', 'check.crcs=true')) {
    const [offset, ...rest] = line.split(' ');
    print(`read ${offset}`, rest);
  }
  // librdkafka silently stops compressing if the broker's versions look too old for a codec.
  const { responses } = await session.send(Fetch, 12, topic.fetchRequest(0), { to: topic.to });
  print('stored', [...new Set(describeBatches(responses[0].partitions[0].records).match(/codec\d/g))]);
}

async function group() {
  const { name } = await session.topic('group', { partitions: 4 });
  const settings = [
    '-X',
    'auto.offset.reset=earliest',
    '-X',
    'heartbeat.interval.ms=200',
    '-X',
    'auto.commit.interval.ms=100',
  ];
  const join = (...args) => start('-G', `${prefix}group`, '-u', '-f', '%o\n', ...settings, ...args, name);
  const owned = ({ stderr }) => stderr.match(/(assigned|revoked): .*\n/g)?.at(-1);
  const owns = (member, count) =>
    owned(member)?.startsWith('assigned') && owned(member).split('[').length === count + 1;
  const fill = () => Promise.all(range(4, (partition) => write(name, 'v\n'.repeat(5), '-p', `${partition}`)));
  const [a, b] = [join('-c', '30'), join('-c', '10')];
  await until('two partitions each', () => owns(a, 2) && owns(b, 2));
  await fill();
  await b.exited;
  await until('the takeover', () => owns(a, 4) && linesOf(a).length >= 10);
  print('group first member', span(linesOf(a)));
  print('group second member', span(linesOf(b)));
  await fill();
  await a.exited;
  print('group after a leave', span(linesOf(a).slice(10)));
  await fill();
  const next = join('-c', '20');
  await next.exited;
  print('group from the committed offsets', span(linesOf(next)));
}

async function seek() {
  const topic = await session.topic('seek');
  await topic.fill(batch(range(10, (i) => ({ timestampDelta: 1000 * i }))));
  const starts = {
    offset: '7',
    beginning: 'beginning',
    'two before the end': '-2',
    time: `s@${T0 + 4500}`,
    'out of range': '99',
  };
  for (const [name, start] of Object.entries(starts)) {
    print(`seek ${name}`, await read(topic.name, '%o', '-o', start, '-c', '1', '-X', 'auto.offset.reset=earliest'));
  }
  print('seek ends', (await run(['-Q', '-t', `${topic.name}:0:-1`]))[0].split(' ').at(-1));
}

async function transactions() {
  const { name } = await session.topic('transactions');
  const id = ['-X', `transactional.id=${prefix}id`];
  const values = (level) => read(name, '%o=%s', '-X', `isolation.level=read_${level}`);
  /** kcat commits at the end of its input, which it reads a block at a time: empty lines fill the block. */
  const begin = async (value) => {
    const open = start('-P', '-t', name, ...id);
    open.child.stdin.write(`${value}${'\n'.repeat(2048)}`);
    await until(value, async () => (await values('uncommitted')).at(-1).endsWith(value));
    return open;
  };
  await write(name, 'a\nb\n', ...id);
  const aborted = await begin('aborted');
  aborted.child.kill('SIGINT');
  aborted.child.stdin.end();
  await aborted.exited;
  const fenced = await begin('fenced');
  await write(name, 'z\n', ...id);
  fenced.child.stdin.end();
  print('transactions fenced', `exit ${await fenced.exited}`);
  await until('the last commit', async () => (await values('committed')).at(-1).endsWith('z'));
  for (const level of ['committed', 'uncommitted']) print(`transactions read ${level}`, await values(level));
}

for (const scenario of [produce, group, seek, transactions]) await scenario();
session.close();
