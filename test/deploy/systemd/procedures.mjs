/** The procedures, in the order in which they run. Each from "set-up" on takes over the cluster that the one before has left. */
import assert from 'node:assert/strict';
import { X509Certificate } from 'node:crypto';
import { callEveryRoute } from '../../http/every-route.mjs';
import { eventually, queries } from '../tools.mjs';
import {
  blocks,
  checkRecords,
  command,
  forHosts,
  giveTarball,
  hostProblems,
  hosts,
  on,
  PASSWORD,
  sre,
  untilHealthy,
  write,
} from './lab.mjs';

const HOSTS = ['host1', 'host2', 'host3'];
const [INSTALL_TARBALL, INSTALL_FOLDERS, FOUND, CHECK_HOSTS] = blocks('production.md#2. Start each host');
const [RESTART] = blocks('hosts.md#Restart or upgrade a host');
const CHANGES = 'hosts.md#Change a setting, a certificate or the password';
const HOST_TASKS = 'hosts.md#Add, reinstall or remove a host';

const describeCluster = () => JSON.parse(sre('varve cluster describe --json'));
/** The commands of one kind that `cluster init` has printed. */
const printed = (output, start) => output.match(new RegExp(`${start}.*`, 'g')).join('\n');

async function setUp(tarball) {
  if (sre('ls').includes('varve-cluster')) for (const host of [...HOSTS, 'admin']) hosts('reinstall', host);
  giveTarball(tarball);
  // Two nodes on each host, whatever this machine has.
  sre(blocks('production.md#1. Write the configuration')[0].replace('$(ssh host1 nproc)', '2'));
  sre(INSTALL_TARBALL + INSTALL_FOLDERS);
  // The units of earlier releases return before their nodes listen.
  await eventually(() => sre(FOUND));
  await eventually(() => sre(CHECK_HOSTS));
  sre(blocks('production.md#3. Add a user').join(''));
  write();
}

async function upgrade({ previous, current }) {
  await setUp(previous);
  const { featureLevel } = describeCluster();
  const [prepare, loop, finish] = blocks('upgrading.md#On hosts with systemd');
  const types = () => HOSTS.map((host) => on(host, 'systemctl show --value -p Type "varve@*" | sort -u').trim());
  giveTarball(current);
  sre(`LEVEL=${featureLevel}\n${prepare}${loop}`);
  assert.deepEqual(types(), ['notify', 'notify', 'notify']);
  write();
  giveTarball(previous);
  sre(forHosts(loop, 'host1'));
  write();
  giveTarball(current);
  sre(forHosts(loop, 'host1'));
  await untilHealthy();
  assert.equal(describeCluster().featureLevel, featureLevel);
  sre(finish);
  await eventually(() => {
    const { nodes, featureLevel: level } = describeCluster();
    assert.equal(level, nodes[0].supportedFeatureLevel);
  });
}

async function monitoring() {
  const [grant, configuration] = blocks('production.md#4. Monitor it');
  sre(grant);
  const asMonitor = (script) => sre(`. varve-cluster/monitor/env; ${script}`);
  asMonitor('varve status; varve cluster describe; varve partition list --unhealthy');
  for (const denied of ['consume orders --exit-at-end', 'topic create other', 'user list', 'cluster healing --pause'])
    assert.throws(() => asMonitor(`varve ${denied}`), /NOT_AUTHORIZED|UNKNOWN_TOPIC/);

  // Some series exist only after their first event.
  sre(`echo native | varve produce orders; varve group reset audit --topic orders --to earliest
    ! curl -sSk https://host1:9101`);
  sre(`mkdir -p prometheus; cd prometheus; echo ${PASSWORD} >password; cp ../ca.pem "$(npm root -g)/varve/deploy/prometheus/alerts.yaml" .
    cat >prometheus.yml <<'END'\nglobal: { scrape_interval: 5s }\n${configuration}END
    sudo systemd-run --quiet --unit lab-prometheus --same-dir prometheus --config.file prometheus.yml --storage.tsdb.path data`);
  const ask = (path) => JSON.parse(sre(`curl -fsSg 'http://127.0.0.1:9090/api/v1/${path}'`)).data;
  const { alerts, panels } = queries();
  const wanted = new Set([...alerts, ...panels].join(' ').match(/\b(varve|nodejs|process)_\w+/g));
  await eventually(() => {
    assert.equal(ask('query?query=varve_ready==1').result.length, 6);
    // A stall has a series only once it has lasted for minutes.
    const names = ask('label/__name__/values');
    assert.deepEqual(
      [...wanted].filter((name) => !names.includes(name) && !name.endsWith('_stalled_seconds')),
      [],
    );
  });
  assert.equal(ask('rules').groups[0].rules.length, alerts.length);
  on('admin', 'systemctl stop lab-prometheus');
}

async function routes() {
  const { controller, nodes } = describeCluster();
  const { id, advertised } = nodes.find((node) => node.id !== controller);
  const send = (method, path, body) => {
    const data = body === undefined ? '' : `-H 'content-type: application/json' -d '${JSON.stringify(body)}'`;
    const output =
      sre(`curl -sSg --path-as-is --cacert ca.pem -u "admin:$(cat varve-cluster/admin/password)" -X ${method} ${data} \
      -w '\\n%{http_code}' 'https://${advertised.http.host}:${advertised.http.port}${path}'`);
    return { status: Number(output.slice(-3)), text: output.slice(0, -4) };
  };
  await callEveryRoute(send, { asked: id, amqpPort: advertised.amqp.port, eventually });
}

/** A start that fails must say so, and `doctor` must say why. */
async function starts() {
  on('host1', 'systemctl restart varve@1; systemctl reload varve@1; sleep 1; systemctl is-active varve@1');
  await untilHealthy();

  on('host1', 'echo "logLevl: warn" >>/etc/varve/node-1.yaml');
  assert.throws(() => on('host1', 'systemctl restart varve@1'));
  assert.throws(() => on('host1', 'systemctl restart varve.target'));
  assert.match(hostProblems('host1'), /varve@1.service has failed: .*unknown setting "logLevl"/);
  assert.match(on('host1', 'journalctl -u varve@1 -p err -o cat'), /^varve: INVALID_CONFIG/m);
  on('host1', "sed -i '$d' /etc/varve/node-1.yaml; systemctl start varve.target; systemctl is-active varve@1");
  const warnings = on('host2', 'journalctl -u varve@2 -p warning -o cat');
  assert.match(warnings, /^\{"level":40.*peer-down/m);
  assert.doesNotMatch(warnings, /"level":30/);

  on('host1', 'chmod 600 /etc/varve/users.yaml');
  assert.match(hostProblems('host1'), /as user varve: cannot read \/etc\/varve\/users.yaml/);
  await eventually(() => assert.match(sre('varve doctor || true'), /node 1: cannot read .*users.yaml.*will not start/));
  sre(forHosts(INSTALL_FOLDERS, 'host1'));

  on('host1', 'chmod o-rx "$(npm root -g)/varve"');
  assert.match(hostProblems('host1'), /the user varve cannot run varve/);
  assert.throws(() => sre(forHosts(INSTALL_FOLDERS, 'host1')), /umask 027/);
  on('host1', 'chmod -R go+rX "$(npm root -g)/varve"');

  await untilHealthy();
  on(
    'host1',
    `systemctl stop varve.target
    varve node --config /etc/varve/node-1.yaml >by-hand.log 2>&1 &
    until grep -q '"event":"ready"' by-hand.log; do kill -0 $!; sleep 1; done; sleep 6; kill $!; wait $!
    systemctl start varve.target`,
  );
  assert.doesNotMatch(hostProblems('host1'), /failure/);
  await untilHealthy();
  hosts('crash', 'host2');
  hosts('boot', 'host2');
}

async function changes() {
  sre(`${command(CHANGES, 'varve cluster init --set')}\n${INSTALL_FOLDERS}`);
  assert.match(hostProblems('host3'), /node-3.yaml has changed since/);
  sre(RESTART);
  on('host3', 'grep -x "scrubIntervalMs: 14d" /etc/varve/node-6.yaml');

  const logIn = (password) => sre(`curl -fsS --cacert ca.pem -u "admin:${password}" https://host3:15672/v1/overview`);
  const old = sre('cat varve-cluster/admin/password').trim();
  sre(`${command(CHANGES, 'varve cluster init --renew')}\n${command(CHANGES, 'varve cluster init --new-password')}`);
  sre(INSTALL_FOLDERS);
  const { fingerprint256 } = new X509Certificate(sre('cat varve-cluster/hosts/host1/node-1.pem'));
  const served = 'openssl s_client -connect host1:9093 </dev/null | openssl x509 -noout -fingerprint -sha256';
  await eventually(() => assert.ok(sre(served).includes(fingerprint256)));
  await eventually(() => logIn('$(cat varve-cluster/admin/password)'));
  sre(command(CHANGES, 'varve user disconnect'));
  assert.throws(() => logIn(old), /401/);
}

async function replaceDisk() {
  const mountNew = 'mount --bind "$(mktemp -d -p /srv)" /var/lib/varve';
  const [stop, start] = blocks('hosts.md#Replace a disk')[0].split('# Mount the new disk.\n');
  const directories = () => describeCluster().nodes.flatMap((node) => (node.host === 'host3' ? node.directory : []));
  const before = directories();
  sre(stop);
  on('host3', mountNew);
  write();
  sre(start);
  await untilHealthy();
  assert.ok(directories().every((directory) => !before.includes(directory)));

  // Once install.sh has seen the volume, the nodes do not start without it.
  sre(forHosts(INSTALL_FOLDERS, 'host3'));
  sre(stop);
  on('host3', 'umount /var/lib/varve');
  assert.throws(() => sre(start));
  await eventually(() => assert.match(hostProblems('host3'), /nothing is mounted at \/var\/lib\/varve/));
  on('host3', 'systemctl stop varve.target; mount --bind /srv/tmp.* /var/lib/varve');
  sre(start);
}

function reinstallHost() {
  hosts('reinstall', 'host2');
  write();
  sre(forHosts(INSTALL_TARBALL + INSTALL_FOLDERS, 'host2'));
}

async function resize() {
  const [grow, balance] = blocks('hosts.md#Use more cores');
  const added = sre(grow.replace('--cores 4', '--cores 3'));
  sre(`${INSTALL_FOLDERS}${printed(added, 'varve node add')}`);
  await eventually(() => assert.equal(describeCluster().nodes.length, 9));
  await untilHealthy();
  sre(balance);
  write();
  const [shrink] = blocks('hosts.md#Use fewer cores')[0].split('\n');
  sre(`${printed(sre(shrink), 'varve node remove')}\n${INSTALL_FOLDERS}${balance}`);
  assert.equal(describeCluster().nodes.length, 6);
}

async function addAndRemoveHost() {
  const added = sre(command(HOST_TASKS, 'varve cluster init host4'));
  sre(`${forHosts(INSTALL_TARBALL + INSTALL_FOLDERS, 'host4')}${printed(added, 'varve node add')}`);
  await eventually(() => assert.match(sre('varve doctor'), /8 nodes, all connected/));
  write();
  sre(command(HOST_TASKS, 'varve node remove'));
  on('host4', command(HOST_TASKS, 'systemctl disable'));
  assert.equal(describeCluster().nodes.length, 6);
  hosts('reinstall', 'host4');
}

/** One of a partition's two disks is lost while self-healing is paused. */
async function recoverPartition() {
  sre(
    'varve topic create pairs --partitions 1 --replicas 2; seq 100 | varve produce pairs; varve cluster healing --pause',
  );
  const [{ node: id }] = JSON.parse(sre('varve partition describe pairs-0 --json')).replicas;
  const { host } = describeCluster().nodes.find((node) => node.id === id);
  on(host, `systemctl stop varve@${id}; rm -r /var/lib/varve/node-${id}; systemctl start varve@${id}`);
  const [dryRun, noLoss] = blocks('troubleshooting.md#A partition without its majority')[0].split('\n');
  await eventually(() => assert.match(sre(`${dryRun.split('#')[0]} || true`), /pairs-0/));
  await eventually(() => sre(noLoss));
  sre('varve cluster healing --resume');
  await eventually(() => assert.equal(sre('varve consume pairs --exit-at-end').trim().split('\n').length, 100));
  await untilHealthy();
  sre('varve topic delete pairs');
}

async function restoreOnto(names) {
  const [create, verify] = blocks('operations.md#Backup and restore')[0].split('\n');
  const [stop, init, install, spread] = blocks('hosts.md#Restore the whole cluster');
  const queue = `--url amqps://shop:${PASSWORD}@host3 --cacert ca.pem`;
  sre(`amqp-publish ${queue} --persistent --routing-key jobs --body work\nrm -rf monday\n${create}\n${verify}`);
  const { clusterId } = describeCluster();
  const onto = (block) => forHosts(block, names).replace('monday host1:', `monday ${names.split(' ')[0]}:`);
  const output = sre(onto(init));
  if (names.startsWith('host1')) assert.throws(() => sre(onto(install)), /nodes run on this host/);
  sre(stop);
  sre(`${onto(install)}${printed(output, 'varve node add')}\n${spread}`);
  // The later procedures name the usual folder.
  sre(
    `mv varve-cluster old-${clusterId}; mv varve-restored varve-cluster; sed -i s/varve-restored/varve-cluster/ varve-cluster/*/env`,
  );

  await checkRecords();
  assert.equal(await eventually(() => sre(`amqp-get ${queue} --queue jobs`)), 'work');
  const { nodes, clusterId: restoredId } = describeCluster();
  assert.notEqual(restoredId, clusterId);
  const hostOf = new Map(nodes.map(({ id, host }) => [id, host]));
  for (let partition = 0; partition < 6; partition++) {
    const { replicas } = JSON.parse(sre(`varve partition describe orders-${partition} --json`));
    assert.deepEqual(replicas.map(({ node }) => hostOf.get(node)).sort(), names.split(' ').sort());
  }
  sre(forHosts(CHECK_HOSTS, names));
}

export const PROCEDURES = {
  upgrade,
  'set-up': ({ current }) => setUp(current),
  monitoring,
  routes,
  starts,
  changes,
  'replace-disk': replaceDisk,
  'reinstall-host': reinstallHost,
  resize,
  'add-host': addAndRemoveHost,
  'recover-partition': recoverPartition,
  restore: () => restoreOnto('host1 host2 host3'),
  'restore-elsewhere': () => {
    sre(forHosts(INSTALL_TARBALL, 'host4'));
    return restoreOnto('host4 host2 host3');
  },
};
