/** Runs the commands of docs/guides/production.md on three hosts, and then the queries of deploy/ against their nodes. */
import assert from 'node:assert/strict';
import { X509Certificate } from 'node:crypto';
import { copyFileSync, readFileSync, writeFileSync } from 'node:fs';
import { basename } from 'node:path';
import { Machine } from './machine.mjs';
import { eventually, queries, read, run } from './tools.mjs';

const env = { npm_config_cache: '/npm', npm_config_offline: 'true', PASSWORD: 'secret' };

function createHost({ folder, base, npmCache }, name) {
  const host = new Machine(folder, name, base);
  host.mountVolume('/npm', npmCache);
  host.mountVolume('/var/lib/varve');
  host.shell('mkdir -p /etc/systemd/system');
  // The guide uses ssh only to ask for the number of cores.
  const standIns = { sudo: 'exec "$@"', ssh: 'echo 2', systemctl: 'echo "$@" >/run/systemctl' };
  for (const [program, text] of Object.entries(standIns)) {
    writeFileSync(host.path(`/usr/bin/${program}`), `#!/bin/sh\n${text}\n`, { mode: 0o755 });
  }
  return host;
}

function startUnits(host) {
  const [started] = /^start .*/m.exec(readFileSync(host.path('/run/systemctl'), 'utf8'));
  return started.match(/\d+/g).map((instance) => startUnit(host, instance));
}

/** Starts a unit as its user and with a read-only root. Its other restrictions need systemd. */
function startUnit(host, instance) {
  const unit = readFileSync(host.path('/etc/systemd/system/varve@.service'), 'utf8').replaceAll('%i', instance);
  const setting = (name) => new RegExp(`^${name}=(.*)$`, 'm').exec(unit)[1];
  const user = `${setting('User')}:${setting('Group')}`;
  host.shell(`chown ${user} /var/lib/${setting('StateDirectory')}`);
  return host.start(setting('ExecStart').split(' '), {
    user,
    cwd: '/',
    isReadOnly: setting('ProtectSystem') === 'strict',
  });
}

export async function checkGuide(context) {
  const blocks = Array.from(read('docs/guides/production.md').matchAll(/```sh\n(.*?)```/gs), ([, text]) => text);
  const [init, copy, install, found, doctor, administer, connect] = blocks;
  assert.equal(blocks.length, 7);
  const commandsPerHost = [copy, install, doctor]
    .join('')
    .trim()
    .split(/\n|&&|;/);
  assert.ok(commandsPerHost.length <= 4);

  const own = createHost(context, 'workstation');
  const hosts = ['host1', 'host2', 'host3'].map((name) => createHost(context, name));
  const copyTo = (host) => {
    const [, sources] = /^scp -r (.*) host1:$/m.exec(copy);
    run('sh', ['-c', `cp -r ${sources.replace('host1', host.name)} "$0"`, host.path('/root')], {
      cwd: own.path('/root'),
    });
  };
  const installOn = (host, commands) => {
    copyTo(host);
    host.shell(commands.replace('host1', host.name), { env });
  };
  copyFileSync(context.tarball, own.path(`/root/${basename(context.tarball)}`));
  console.log(own.shell(init, { env }));
  for (const host of hosts) installOn(host, install);
  const stops = hosts.flatMap(startUnits);
  console.log(own.shell(found, { env }));
  // The brokers create internal topics after the cluster has formed, so retry on each host, not only the first.
  for (const host of hosts) console.log(await eventually(() => host.shell(doctor)));
  console.log(own.shell(administer + connect, { env }));

  const asAdmin = (script) => own.shell(`. varve-cluster/admin/env; ${script}`);
  const [, kafka] = /kcat -P -b host1:9093 -t orders (.*?)\namqp/s.exec(connect);
  const [, amqp] = /amqp-declare-queue (.*) --durable/.exec(connect);
  const consume = `kcat -b host3:9093 -G shop -X auto.offset.reset=earliest -c 1 -q orders ${kafka}`;
  assert.equal(own.shell(consume, { env }), 'hello\n');
  const publish = `amqp-publish ${amqp} --routing-key jobs --body work`;
  own.shell(`${publish}; ${publish}`, { env });
  assert.equal(await eventually(() => own.shell(`amqp-get ${amqp} --queue jobs`, { env })), 'work');
  assert.throws(() => own.shell(publish, { env: { PASSWORD: 'wrong' } }), /403/);
  assert.throws(() => own.shell(`amqp-declare-queue ${amqp} --durable --queue other`, { env }), /403/);
  const overview =
    'curl -sS --cacert varve-cluster/ca.pem https://host1:15671/v1/overview -o /dev/null -w "%{http_code}"';
  assert.equal(own.shell(overview), '401');
  assert.equal(own.shell(`${overview} -u "admin:$(cat varve-cluster/admin/password)"`), '200');

  // Some series exist only after their first event.
  asAdmin('echo native | varve produce orders');
  assert.throws(() => own.shell('curl -sSk https://host1:9101'));
  await checkMetricNames(hosts);

  own.shell('varve cluster init --renew');
  installOn(hosts[0], install.split('\n')[1]);
  const { fingerprint256 } = new X509Certificate(readFileSync(own.path('/root/varve-cluster/hosts/host1/node-1.pem')));
  const served = 'openssl s_client -connect host1:9093 </dev/null | openssl x509 -noout -fingerprint -sha256';
  await eventually(() => assert.ok(own.shell(served).includes(fingerprint256)));

  const other = 'varve cluster init host2 --out other && sh other/hosts/host2/install.sh';
  assert.throws(() => hosts[1].shell(other), /belongs to another cluster/);

  const added = createHost(context, 'host4');
  const [add] = /varve node add .*/.exec(own.shell('varve cluster init host4'));
  installOn(added, install);
  stops.push(...startUnits(added));
  await eventually(() => asAdmin(add));
  await eventually(() => assert.match(asAdmin('varve doctor'), /8 nodes, all connected/));
  assert.deepEqual(await Promise.all(stops.map((stop) => stop())), Array(8).fill(0));
}

/** Every metric that an alert or a panel names must have samples on some node. */
async function checkMetricNames(hosts) {
  const { alerts, panels } = queries();
  const names = new Set([...alerts, ...panels].join(' ').match(/\b(varve|nodejs|process)_\w+/g));
  await eventually(() => {
    const text = hosts.map((host) => host.run(['curl', '-fsS', 'http://127.0.0.1:[9464-9465]/metrics'])).join('');
    const missing = [...names].filter((name) => !new RegExp(`^${name}[ {]`, 'm').test(text));
    assert.deepEqual(missing, []);
  });
  console.log(`${names.size} metrics of the alerts and the dashboard have samples`);
}
