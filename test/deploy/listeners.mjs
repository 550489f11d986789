// Two networks use one cluster through a leader change: one client inside without TLS, and one outside, with TLS and SCRAM, behind a port
// mapping. Neither can reach the other's addresses. It needs kcat, nft and network namespaces, and exits with 3 without them.
//
//   node test/deploy/listeners.mjs
import assert from 'node:assert/strict';
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import { eventually, need, root, run, skip } from './tools.mjs';

const ISOLATED = ['--map-root-user', '--net', '--pid', '--fork', '--kill-child', '--mount-proc'];
const IDS = [1, 2, 3];
const GATEWAY = '192.0.2.1';
const RECORDS = 400;
need('kcat', 'nft', 'ip', 'unshare', 'nsenter', 'openssl');
if (spawnSync('unshare', [...ISOLATED, 'true']).status !== 0) skip('needs network namespaces');

// Every process ends with the inner process, since all are in its PID namespace.
const { VARVE_DEPLOY_FOLDER: folder } = process.env;
if (folder === undefined) {
  const env = { ...process.env, VARVE_DEPLOY_FOLDER: mkdtempSync(join(tmpdir(), 'varve-listeners-')) };
  const { status } = spawnSync('unshare', [...ISOLATED, ...process.argv], { stdio: 'inherit', env });
  rmSync(env.VARVE_DEPLOY_FOLDER, { recursive: true });
  process.exit(status ?? 1);
}
process.chdir(folder);
const program = join(root, 'dist/src/cli/main.js');
const shell = (script) => run('sh', ['-ec', script]);

const outside = spawn('unshare', ['--net', 'sh', '-c', 'echo; exec sleep 1000']);
await once(outside.stdout, 'data');
const enter = `nsenter --target ${outside.pid} --net`;
shell(`
  ip link set lo up
  ip link add gateway up type veth peer eth0 netns ${outside.pid}
  ip address add ${GATEWAY}/24 dev gateway
  ${enter} ip address add 192.0.2.2/24 dev eth0
  ${enter} ip link set eth0 up
  nft 'add table ip nat; add chain ip nat in { type nat hook prerouting priority -100; }'
  for id in ${IDS.join(' ')}; do
    ip address add 10.0.0.$id/32 dev lo
    nft add rule ip nat in tcp dport 1909$id dnat to 10.0.0.$id:9094
  done
  openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=gateway -addext subjectAltName=IP:${GATEWAY} \\
    -keyout external.key -out external.pem
  echo secret | '${process.execPath}' '${program}' user set alice --users-file users.yaml`);

const nodes = IDS.map((id) => {
  const config = `
id: ${id}
clusterId: networks
data: n${id}
formatIfMissing: true
listen: 10.0.0.${id}:9101
peers: [${IDS.map((each) => `${each}@10.0.0.${each}:9101`)}]
allowPlaintext: true
allowAnonymous: true
usersFile: users.yaml
logLevel: error
store: { journalFileBytes: 4MiB }
kafka:
  listen: 10.0.0.${id}:9092
  allowAnonymous: true
  autoCreateTopics: true
  listeners:
    - name: external
      listen: 10.0.0.${id}:9094
      advertise: ${GATEWAY}:1909${id}
      tls: { certFile: external.pem, keyFile: external.key }`;
  writeFileSync(`n${id}.yaml`, config);
  return spawn(process.execPath, [program, 'node', '--config', `n${id}.yaml`], {
    stdio: ['ignore', 'ignore', 'inherit'],
  });
});

const tls = `${enter} kcat -b ${GATEWAY}:19091 -X ssl.ca.location=external.pem`;
const login = '-X security.protocol=SASL_SSL -X sasl.mechanism=SCRAM-SHA-256 -X sasl.username=alice -X sasl.password';
const KCAT = { inside: 'kcat -b 10.0.0.1:9092', outside: `${tls} ${login}=secret` };
const ADDRESSES = { inside: (id) => `10.0.0.${id}:9092`, outside: (id) => `${GATEWAY}:1909${id}` };
const metadata = (side) => JSON.parse(shell(`${KCAT[side]} -L -J -t orders`));
const leaderOf = (side) => metadata(side).topics[0].partitions[0].leader;

for (const side of Object.keys(KCAT)) {
  await eventually(() =>
    assert.deepEqual(
      metadata(side).brokers.map(({ name }) => name),
      IDS.map(ADDRESSES[side]),
    ),
  );
}
await eventually(() => assert.equal(metadata('inside').topics[0].partitions[0].isrs.length, 3));
assert.throws(() => shell(`${enter} kcat -b 10.0.0.1:9092 -L -m 1`));
assert.throws(() => shell(`kcat -b ${GATEWAY}:19091 -L -m 1`));
assert.throws(() => shell(`${tls} -X security.protocol=SSL -L -m 2`));
assert.throws(() => shell(`${tls} ${login}=wrong -L -m 2`), /uthentication/);
console.log('passed: each side is told its own addresses, and the outside needs its password');

const clients = Object.entries(KCAT).map(([side, kcat]) => {
  const start = (words, stdio) => spawn('sh', ['-c', `exec ${kcat} -E ${words}`], { stdio: [...stdio, 'ignore'] });
  const consumer = start(`-u -X auto.offset.reset=earliest -G ${side} orders`, ['ignore', 'pipe']);
  const producer = start('-P -t orders -X enable.idempotence=true', ['pipe', 'ignore']);
  const seen = [];
  createInterface({ input: consumer.stdout }).on('line', (line) => seen.push(line.trim()));
  return { side, producer, seen };
});
async function produce(from, to) {
  for (let i = from; i < to; i++, await sleep(10)) {
    // kcat reads its input in blocks of 1 KiB.
    for (const { side, producer } of clients) producer.stdin.write(`${`${side} ${i}`.padEnd(1023)}\n`);
  }
}

await produce(0, RECORDS / 4);
await eventually(() => assert.ok(clients.every(({ seen }) => seen.length >= RECORDS / 2)));
const leader = leaderOf('outside');
const rest = produce(RECORDS / 4, RECORDS);
await sleep(500);
nodes[leader - 1].kill('SIGKILL');
await rest;
const exits = clients.map(({ producer }) => once(producer.stdin.end() && producer, 'exit'));
assert.deepEqual(
  (await Promise.all(exits)).map(([code]) => code),
  [0, 0],
);
for (const { seen } of clients) {
  for (const side of Object.keys(KCAT)) {
    // A consumer whose coordinator was killed may read again what it had not committed.
    const own = () => [...new Set(seen.filter((line) => line.startsWith(side)))];
    await eventually(() =>
      assert.deepEqual(
        own(),
        Array.from({ length: RECORDS }, (_, i) => `${side} ${i}`),
      ),
    );
  }
}
console.log(`passed: node ${leader} was killed as the leader, and both sides read all ${2 * RECORDS} records in order`);
process.exit(0);
