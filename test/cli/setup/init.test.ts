import { X509Certificate } from 'node:crypto';
import { cpSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { deriveCredential, parseUsers } from '../../../src/access/users.js';
import { parseConfig, readConfigFile } from '../../../src/cli/config-file.js';
import { LISTENERS } from '../../../src/cli/dev-settings.js';
import { nodeSettings, SETTINGS } from '../../../src/cli/settings.js';
import { issue } from '../../../src/cli/setup/certificates.js';
import { leave, noSmallDisk, smallDisk } from '../../disk/small-disk.js';
import { sharedDirectory, temporaryDirectory } from '../../temporary-directory.js';
import { varve, varveWithInput } from '../varve.js';

function folder(out = temporaryDirectory()) {
  const read = (name: string) => readFileSync(join(out, name), 'utf8');
  const names = () =>
    readdirSync(out, { recursive: true, encoding: 'utf8' }).filter((name) => statSync(join(out, name)).isFile());
  return {
    out,
    read,
    names,
    init: (...args: string[]) => varve('cluster', 'init', '--out', out, ...args),
    // Every run adds the edits that it finds to the hosts' lists of versions.
    contents: () =>
      Object.fromEntries(names().flatMap((name) => (name.endsWith('versions.sha256') ? [] : [[name, read(name)]]))),
    node: (host: string, id: number) => nodeSettings(readConfigFile(join(out, `hosts/${host}/node-${id}.yaml`))),
  };
}

const template = sharedDirectory();

/** A copy of the folder of cluster "c", with the one host "a". */
async function folderOfHostA() {
  if (readdirSync(template).length === 0) await folder(template).init('a', '--cluster-id', 'c');
  const copy = folder();
  cpSync(template, copy.out, { recursive: true });
  return copy;
}

test('each host gets a certificate for its node and host name, and no private key but its own', async () => {
  const { out, init, read, names } = folder();
  expect(await init('a.example,10.0.0.2', 'fd00::3', '--cluster-id', '007')).toMatchObject({ code: 0, stderr: '' });

  const ca = new X509Certificate(read('ca.pem'));
  const certificates = ['a.example/node-1', '10.0.0.2/node-2', 'fd00__3/node-3'].map(
    (name) => new X509Certificate(read(`hosts/${name}.pem`)),
  );
  expect(certificates.map((each) => each.subjectAltName)).toEqual([
    'DNS:node-1.007, DNS:a.example',
    'DNS:node-2.007, IP Address:10.0.0.2',
    'DNS:node-3.007, IP Address:FD00:0:0:0:0:0:0:3',
  ]);
  expect(certificates.every((each) => each.checkIssued(ca) && each.verify(ca.publicKey) && !each.ca)).toBe(true);
  expect(readdirSync(join(out, 'hosts/a.example')).filter((name) => name.endsWith('.key'))).toEqual(['node-1.key']);
  const secrets = names().filter((name) => /\.key$|password|users/.test(name));
  expect(secrets.filter((name) => (statSync(join(out, name)).mode & 0o077) !== 0)).toEqual([]);
  expect(read('users.yaml')).not.toContain(read('admin/password').trim());
});

test('a generated configuration lists every setting, and the commented-out ones are valid when enabled', async () => {
  const { init, read, node } = folder();
  expect((await init('a', '--all')).stdout).toContain('Warning: with 1 host');
  expect(node('a', 1).brokers.map(({ row }) => row.name)).toEqual(LISTENERS.map(({ name }) => name));

  const text = read('hosts/a/node-1.yaml');
  const entries = text.match(/^ *(# )?\w+: (<\S+>|false)$/gm)!;
  expect(parseConfig(text, 'a').size + entries.length).toBe(SETTINGS.length);
  const edited = text
    .replace('# maxOpenFiles: <n>', 'maxOpenFiles: 7')
    .replace('# plaintext: false', 'plaintext: true');
  expect(Object.fromEntries(parseConfig(edited, 'a'))).toMatchObject({
    'store.maxOpenFiles': 7,
    'kafka.plaintext': true,
  });
});

test('the nodes of a host share its rack, and get separate disks and ports', async () => {
  const { init, node } = folder();
  const flags = ['--data', '/mnt/a,/mnt/b', '--nodes-per-host', '3', '--stomp', '--openwire', '--json'];
  expect(JSON.parse((await init('a,b', ...flags)).stdout).nodes).toHaveLength(6);

  const onB = [2, 4, 6].map((id) => node('b', id));
  expect(onB.map(({ node }) => `${node.rack} ${node.dataDirectory} ${node.peers!.length}`)).toEqual([
    'b /mnt/a/node-2 6',
    'b /mnt/b/node-4 6',
    'b /mnt/a/node-6 6',
  ]);
  const ports = onB.flatMap(({ node, metricsListen, brokers }) =>
    [node.listen, metricsListen, ...brokers.map(({ options }) => options.listen)].map((address) => address!.port),
  );
  expect(new Set(ports).size).toBe(12);
});

test('later runs add hosts, complete the folder and renew certificates, but change no key and no configuration', async () => {
  const { out, init, read, contents, node } = folder();
  await init('a', 'b', '--kafka');
  writeFileSync(join(out, 'hosts/a/node-1.yaml'), 'edited');
  const first = contents();
  expect((await init('a', 'b', '--kafka')).stdout).toContain('nothing was written');
  expect(await init('--amqp')).toMatchObject({
    code: 2,
    stderr: expect.stringContaining('holds a cluster with ports'),
  });
  expect(contents()).toEqual(first);

  expect((await init('c', 'd')).stdout).toContain('varve node add 3@c:9101');
  expect(contents()).toMatchObject({ ...first, 'cluster.json': expect.any(String) });
  expect(node('c', 3).node).toMatchObject({ clusterId: node('b', 2).node.clusterId, peers: { length: 3 } });

  rmSync(join(out, 'hosts/b/node-2.pem'));
  await init();
  const second = contents();
  await init('--renew', '--days', '3000');
  const changed = Object.keys(second).filter((name) => second[name] !== read(name));
  expect(changed.map((name) => name.split('/').at(-1)).sort()).toEqual([
    'admin.pem',
    'monitor.pem',
    ...[1, 2, 3, 4].map((id) => `node-${id}.pem`),
  ]);
  const [before, after] = [first['hosts/b/node-2.pem']!, read('hosts/b/node-2.pem')].map(
    (pem) => new X509Certificate(pem),
  );
  expect(after!.publicKey.equals(before!.publicKey)).toBe(true);
  expect(Date.parse(after!.validTo)).toBeGreaterThan(Date.parse(before!.validTo));
});

test("a new password reaches every host's folder, however it was set", async () => {
  const { out, init, read } = await folderOfHostA();
  const expectPassword = async (password: string) => {
    for (const host of ['a', 'b']) {
      const stored = parseUsers(read(`hosts/${host}/users.yaml`), host).get('admin')!.scram!['SCRAM-SHA-256']!;
      expect(await deriveCredential('SCRAM-SHA-256', password, stored.salt)).toEqual(stored);
    }
  };
  const first = read('admin/password');
  await varveWithInput('second', 'user', 'set', 'admin', '--users-file', join(out, 'users.yaml'));
  expect((await init('b')).stdout).toContain('users.yaml /etc/varve');
  await expectPassword('second');
  // Folders of earlier releases lack this file.
  rmSync(join(out, 'copied.sha256'));
  expect((await init('--new-password')).stdout).toContain('varve user disconnect admin');
  expect(read('admin/password')).not.toBe(first);
  await expectPassword(read('admin/password').trim());
  expect(statSync(join(out, 'hosts/a/users.yaml')).mode & 0o077).toBe(0);
});

test("a password that was changed in a host's folder is not undone, and no new host gets the old one", async () => {
  const { out, init, contents } = await folderOfHostA();
  await varveWithInput('second', 'user', 'set', 'admin', '--users-file', join(out, 'hosts/a/users.yaml'));
  const before = contents();
  const stderr = expect.stringContaining('hosts/a/users.yaml differs');
  expect(await init()).toMatchObject({ code: 0, stderr });
  expect(await init('b')).toMatchObject({ code: 2, stderr });
  expect(contents()).toEqual(before);
});

test('renewed certificates keep the alternative names that an operator added, and --names adds more', async () => {
  const { out, init, read } = await folderOfHostA();
  const namesOf = (name: string) => new X509Certificate(read(`hosts/${name}.pem`)).subjectAltName;
  const ca = { certificate: read('ca.pem'), key: read('ca.key') };
  const subject = { commonName: 'own', hosts: ['node-1.c', 'a', '*.example', 'fd00::3'] };
  writeFileSync(join(out, 'hosts/a/node-1.pem'), await issue(ca, subject, read('hosts/a/node-1.key'), 1));
  const before = namesOf('a/node-1');
  await init('--renew');
  expect(namesOf('a/node-1')).toBe(before);
  await init('--names', 'lb.example');
  await init('b');
  expect([namesOf('a/node-1'), namesOf('b/node-2')]).toEqual([
    `${before}, DNS:lb.example`,
    'DNS:node-2.c, DNS:b, DNS:lb.example',
  ]);
});

test('a new cluster enables virtualTopicAcls, and a host added to an older cluster.json, saved on Windows, does not', async () => {
  const { out, init, read, node } = await folderOfHostA();
  const older = JSON.stringify({ ...JSON.parse(read('cluster.json')), virtualTopicAcls: undefined }, null, 2);
  writeFileSync(join(out, 'cluster.json'), `\uFEFF${older.replaceAll('\n', '\r\n')}`);
  expect(await init('b')).toMatchObject({ code: 0 });
  expect([node('a', 1).node.virtualTopicAcls, node('b', 2).node.virtualTopicAcls]).toEqual([true, undefined]);
});

test('cluster init does not create a second CA in a folder whose CA key is missing', async () => {
  const { out, init, contents } = await folderOfHostA();
  rmSync(join(out, 'ca.key'));
  const before = contents();
  expect(await init('b')).toMatchObject({ code: 2, stderr: expect.stringContaining('ca.key is missing') });
  rmSync(join(out, 'ca.pem'));
  expect(await init('--renew')).toMatchObject({ code: 2, stderr: expect.stringContaining('ca.key is missing') });
  rmSync(join(out, 'cluster.json'));
  expect((await init('b')).stderr).toContain('is not empty');
  expect(before).toMatchObject(contents());
});

test.each([
  [[], 'name the hosts'],
  [['a', 'A'], 'each host once'],
  [['a:9101'], 'without a port'],
  [['0.0.0.0'], 'other machines can reach'],
  [['localhost', 'b'], 'the other hosts cannot reach "localhost"'],
  [['../a'], 'invalid host'],
  [['a', '--kafka', '9101'], 'the same port'],
  [['a', '--data', 'relative'], 'absolute paths'],
  [['a', '--data', '/a,/b', '--nodes-per-host', '1'], 'raise --nodes-per-host'],
  [['a', '--cluster-id', 'a b'], 'cluster id'],
  [['node-2.prod', 'b', '--cluster-id', 'prod'], 'would let node 1 pass for node 2'],
  [['a', '--cluster-id', 'prod', '--names', 'node-2.prod'], 'every node pass for that node'],
  [['--renew'], 'no cluster to renew'],
])('%j is refused before anything is written', async (args, message) => {
  const { init, names } = folder();
  expect(await init(...args)).toMatchObject({ code: 2, stderr: expect.stringContaining(message) });
  expect(names()).toEqual([]);
});

test.skipIf(noSmallDisk)('init on a full disk leaves no truncated file for the next run', async () => {
  const disk = await smallDisk(2 ** 20);
  const { init, contents, names } = folder(join(disk, 'cluster'));
  let failures = 0;
  for (; ; failures++) {
    await leave(disk, 4096 * failures);
    const { code, stderr } = await init('a', '--cluster-id', 'c');
    rmSync(join(disk, 'ballast'));
    if (code === 0) break;
    expect(stderr).toMatch(/space/);
  }
  expect(failures).toBeGreaterThan(3);
  const whole = await folderOfHostA();
  expect(names()).toEqual(whole.names());
  expect(Object.values(contents())).not.toContain('');
  expect(contents()['hosts/a/install.sh']).toBe(whole.read('hosts/a/install.sh'));
});

test('a repeated flag causes a warning if it drops a value', async () => {
  const { stderr } = await folder().init(
    ...'--data /a --data /b --port 1 --port 2 --days 1 --days 1 --names a --names b'.split(' '),
  );
  expect(stderr.match(/\S+(?= is given more than once)/g)).toEqual(['--data', '--port']);
});

test('--cores gives each core a node, and those of a host share the AMQP port', async () => {
  const { init, node } = folder();
  await init('a,b', '--cores', '3', '--kafka', '--amqp');
  expect([2, 4, 6].map((id) => node('b', id).brokers.map(({ options }) => options))).toMatchObject(
    [9093, 9094, 9095].map((port) => [{ listen: { port } }, { listen: { port: 5671 }, sharePort: true }]),
  );
});

test('nodes keep their ids, ports and keys while their number changes and hosts are added', async () => {
  const { out, init, read } = folder();
  const plan = async (...args: string[]) => JSON.parse((await init('--json', ...args)).stdout).nodes;
  await init('a', '--nodes-per-host', '2', '--amqp');
  const first = await plan('b');
  const key = read('hosts/b/node-4.key');
  writeFileSync(join(out, 'hosts/a/install.sh'), 'of an earlier release');
  expect((await init('--cores', '3')).stdout.match(/node add .*/g)).toEqual(['node add 5@a:9103', 'node add 6@b:9103']);
  expect(read('hosts/a/install.sh')).toBe(read('hosts/b/install.sh'));
  const raised = await plan();
  expect(raised.slice(0, 4)).toEqual(first);
  expect(raised.map(({ ports }) => ports.amqp)).toEqual([5671, 5672, 5671, 5672, 5671, 5671]);

  expect((await init('--cores', '1')).stdout).toMatch(/node remove 2,4,5,6\nCopy/);
  expect((await init('--cores', '1')).stdout).toMatch(/nothing was written.*node remove 2,4,5,6/s);
  await init('c');
  expect((await init('--cores', '2')).stdout.match(/\d+@\S+/g)).toEqual(['2@a:9102', '4@b:9102', '8@c:9102']);
  expect((await plan('--cores', '3')).slice(0, 6)).toEqual(raised);
  expect([read('hosts/b/node-4.key'), read('hosts/b/retired')]).toEqual([key, '']);
});

test('--set changes every configuration, keeps its comments, and reaches nodes that are added later', async () => {
  const { init, read, node } = await folderOfHostA();
  const before = read('hosts/a/node-1.yaml');
  expect((await init('--set', 'healAfterMs=1h', '--set', 'store.maxOpenFiles=99')).code).toBe(0);
  expect(read('hosts/a/node-1.yaml')).toBe(
    `${before.replace('healAfterMs: 15m', 'healAfterMs: 1h')}store.maxOpenFiles: 99\n`,
  );
  await init('b');
  expect(node('b', 2).node).toMatchObject({ healAfterMs: 3_600_000, store: { maxOpenFiles: 99 } });
  await init('--set', 'healAfterMs=15m', '--set', 'store.maxOpenFiles=default');
  expect(read('hosts/a/node-1.yaml')).toBe(before);
  for (const wrong of [
    'id=7',
    'kafka.listen=a:1',
    'healAfterMs=soon',
    'heal=1h',
    'heal=default',
    'rack',
    'enforceAcls=off',
  ])
    expect((await init('--set', wrong)).code, wrong).toBe(2);
  expect(read('hosts/a/node-1.yaml')).toBe(before);
});

test("a restored cluster's folder has a new id, and the CA, users and settings of the old one", async () => {
  const [old, restored] = [folder(), folder()];
  await old.init('a', 'b', '--cores', '2', '--amqp', '--cluster-id', 'old', '--set', 'featureLevel=8');
  const edits = 'topics:\n  - name: events # kept\n    partitions: 2\n  - other\nscrubIntervalMs: 1d\n';
  writeFileSync(join(old.out, 'hosts/a/node-1.yaml'), old.read('hosts/a/node-1.yaml') + edits);
  writeFileSync(join(old.out, 'hosts/a/issuer.pem'), 'added');
  const before = old.contents();
  expect((await old.init('--from', old.out)).stderr).toContain('holds another cluster');
  expect((await restored.init('--from', temporaryDirectory())).stderr).toContain('is not a folder of');
  expect((await restored.init('--from', old.out, '--cluster-id', 'old')).code).toBe(2);

  const { stdout } = await restored.init('c', 'a', '--from', old.out, '--cluster-id', 'new');
  expect(stdout).toContain('varve node add 2@a:9101,3@c:9102,4@a:9102');
  expect(stdout).not.toContain('cluster found');
  for (const name of ['ca.pem', 'users.yaml', 'access.yaml', 'admin/password', 'hosts/a/issuer.pem'])
    expect(restored.read(name)).toBe(old.read(name));
  expect(new X509Certificate(restored.read('hosts/a/node-2.pem')).subjectAltName).toBe('DNS:node-2.new, DNS:a');
  const { topics } = old.node('a', 1).node;
  expect(restored.node('c', 1).node).toMatchObject({
    clusterId: 'new',
    rack: 'c',
    topics,
    scrubIntervalMs: 86_400_000,
  });
  expect(restored.node('a', 4).node).not.toHaveProperty('featureLevel');
  expect(restored.node('a', 4).brokers[0]!.options).toMatchObject({ listen: { port: 5671 }, sharePort: true });
  expect((await restored.init('c', 'a', '--from', old.out)).stdout).toMatch(/nothing was written.*node add 2@a/s);
  expect(old.contents()).toEqual(before);
});
