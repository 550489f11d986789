/** Compares the adapters with their hosts' own on generated programs: comparison.mjs. It exits with 1 on a difference. */
import { spawnSync } from 'node:child_process';
import { createRequire, register } from 'node:module';
import { resolve } from 'node:path';
import { fileURLToPath, pathToFileURL } from 'node:url';
import { Argument, Command, Option } from 'commander';
import { install, redisPackages, startRedis } from '../../../dist/bench/measure/adapters/backends.js';
import { Cleanup } from '../../../dist/harness/cleanup.js';
import { Node } from '../../../dist/src/main.js';
import { compare } from './comparison.mjs';

const HOSTS = ['socket-io', 'aedes'];
const LAYOUTS = ['single', 'spread', 'redis'];
const WORKERS = 8;

const command = new Command('node test/adapters/programs/run.mjs')
  .addArgument(new Argument('[hosts...]').choices(HOSTS).default(HOSTS))
  .option('--seeds <from..to>', 'one program for each', '1..1000')
  .addOption(new Option('--layouts <names...>', 'the seeds take turns among these').choices(LAYOUTS).default(LAYOUTS))
  .addOption(new Option('--peers <end>', 'install this end of the peer ranges').choices(['oldest', 'newest']))
  .option(
    '--checkout <folder>',
    'a built checkout whose adapters to test',
    fileURLToPath(new URL('../../..', import.meta.url)),
  )
  .parse();
const { seeds, layouts, peers, checkout } = command.opts();
const [first, last = first] = seeds.split('..').map(Number);
if (!(first <= last)) command.error(`invalid seeds "${seeds}"; expected a number, or a range such as 1..100`);
const needsRedis = layouts.includes('redis');
if (needsRedis && spawnSync('redis-server', ['--version']).error)
  command.error('redis-server is not on the path: install it, or pass --layouts single spread', { exitCode: 3 });

const cleanup = new Cleanup();
if (peers) {
  // Aedes is no peer dependency: Varve does not import it, and npm would refuse to install Varve beside Aedes 0.x.
  const ranges = { ...createRequire(import.meta.url)('../../../package.json').peerDependencies, aedes: '^1.0.0' };
  const names = ['aedes', 'mqemitter', 'socket.io', 'socket.io-adapter'];
  const versionOf = (name) => (peers === 'oldest' ? /[\d.]+/.exec(ranges[name])[0] : ranges[name]);
  const from = install(
    names.map((name) => `${name}@${versionOf(name)}`),
    cleanup.folder(),
  );
  register('./versions.mjs', import.meta.url, { data: pathToFileURL(from).href });
  console.log(
    names.map((name) => `${name} ${createRequire(from)(`./node_modules/${name}/package.json`).version}`).join(', '),
  );
}
const requireRedis = needsRedis && createRequire(redisPackages());

/** Each worker has a node of its own, since its programs raise the memory alarm. */
function startNode() {
  const store = { journalFileBytes: 2 ** 22, reserveBytes: 0 };
  const identity = { nodeId: 1, clusterId: 'programs', dataDirectory: cleanup.folder(), formatIfMissing: true };
  return Node.start({ ...identity, listen: { host: '127.0.0.1', port: 0 }, store });
}

let hasFailed = false;
for (const name of command.processedArgs[0]) {
  const host = await import(`./${name}.mjs`);
  const adapters = await import(pathToFileURL(resolve(checkout, `dist/src/exports/${name}.js`)));
  const differing = [];
  let total = 0;
  let next = first;
  const work = async () => {
    const node = await startNode();
    const varve = host.onVarve(adapters, { brokers: [`127.0.0.1:${node.port}`] }, name, node.memory);
    const redis = needsRedis && host.onRedis(requireRedis, await startRedis(cleanup));
    while (next <= last) {
      const seed = next++;
      const { observations, difference } = await compare(host, {
        seed,
        layout: layouts[seed % layouts.length],
        varve,
        redis,
      });
      total += observations;
      if (seed % 100 === 0) console.log(`${name}: at seed ${seed}`);
      if (difference === undefined) continue;
      differing.push(seed);
      console.log(difference);
    }
    await node.close();
  };
  await Promise.all(Array.from({ length: WORKERS }, work));
  console.log(
    `${name}: ${last - first + 1} programs, ${total} observations, ${differing.length} differ ${differing.join(' ')}`,
  );
  hasFailed ||= differing.length > 0;
}
await cleanup.finish();
process.exit(hasFailed ? 1 : 0);
