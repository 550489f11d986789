// Validates the files of deploy/ with their own tools: systemd-analyze, ShellCheck, Compose, promtool and a Kubernetes
// API server. It needs Debian, systemd-analyze, micromamba and network namespaces, and exits with 3 without them.
//
//   node test/deploy/formats.mjs [rollout]      rollout: also replace pods under a controller manager
import { spawn, spawnSync } from 'node:child_process';
import { generateKeyPairSync } from 'node:crypto';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { checkRollout } from './rollout.mjs';
import { cached, conda, eventually, need, queries, root, run, skip } from './tools.mjs';
import { checkUnitFilter } from './unit-filter.mjs';

const ISOLATED = ['--map-root-user', '--net', '--pid', '--fork', '--kill-child', '--mount-proc'];
need('systemd-analyze', 'ip', 'unshare', 'python3');
if (spawnSync('unshare', [...ISOLATED, 'true']).status !== 0) skip('needs network namespaces');
const packages = ['docker-compose', 'kubernetes-server', 'kubernetes-client', 'etcd', 'shellcheck'];
// conda-forge's Prometheus has no promtool.
const prometheus = cached('prometheus', (folder) =>
  run('sh', ['-ec', 'mkdir "$0"; cd "$0"; apt-get download prometheus; dpkg -x ./*.deb .', folder]),
);
const checkers = cached('checkers', (folder) => conda(folder, ...packages));
process.env.PATH = `${checkers}/bin:${prometheus}/usr/bin:${process.env.PATH}`;

const { VARVE_DEPLOY_FOLDER: folder } = process.env;
if (folder === undefined) {
  const env = { ...process.env, VARVE_DEPLOY_FOLDER: mkdtempSync(join(tmpdir(), 'varve-deploy-')) };
  const { status } = spawnSync('unshare', [...ISOLATED, ...process.argv], { stdio: 'inherit', env });
  rmSync(env.VARVE_DEPLOY_FOLDER, { recursive: true });
  process.exit(status ?? 1);
}

/** Runs a checking tool. A warning counts as a failure. */
function check(command) {
  const { status, stdout, stderr } = spawnSync('sh', ['-c', command], { cwd: join(root, 'deploy'), encoding: 'utf8' });
  if (status !== 0 || stderr !== '') throw new Error(`${command}\n${stdout}${stderr}`);
  console.log(`passed: ${command}`);
}

function write(name, text) {
  writeFileSync(join(folder, name), text);
  return join(folder, name);
}

check('systemd-analyze verify systemd/varve@.service systemd/varve.target systemd/varve-started.service');
check('systemd-analyze security --offline=true --threshold=20 systemd/varve@.service');
check('shellcheck systemd/*.sh kubernetes/rollout.sh');
check('docker-compose --file docker/compose.yaml config --quiet');
check('promtool check rules prometheus/alerts.yaml');
const rules = queries().panels.map((expr, i) => ({ record: `panel${i}`, expr }));
check(`promtool check rules ${write('panels.yaml', JSON.stringify({ groups: [{ name: 'panels', rules }] }))}`);

run('ip', ['link', 'set', 'lo', 'up']);
await checkUnitFilter(folder);
const { privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
const key = write('key.pem', privateKey.export({ type: 'sec1', format: 'pem' }));
const servers = [
  `etcd --data-dir ${folder}/etcd`,
  `kube-apiserver --etcd-servers http://127.0.0.1:2379 --cert-dir ${folder} --advertise-address 10.0.0.1 --service-cluster-ip-range 10.1.0.0/24
   --service-account-issuer test --service-account-key-file ${key} --service-account-signing-key-file ${key}
   --token-auth-file ${write('tokens.csv', 'test,test,1,system:masters\n')}`,
];
// The servers end with this process, since they are in its PID namespace.
for (const [program, ...args] of servers.map((line) => line.split(/\s+/)))
  spawn(program, args, { stdio: 'ignore' }).unref();
const config = {
  'current-context': 'test',
  contexts: [{ name: 'test', context: { cluster: 'test', user: 'test' } }],
  clusters: [{ name: 'test', cluster: { server: 'https://127.0.0.1:6443', 'insecure-skip-tls-verify': true } }],
  users: [{ name: 'test', user: { token: 'test' } }],
};
Object.assign(process.env, { KUBECONFIG: write('kubeconfig', JSON.stringify(config)), KUBECACHEDIR: folder });
await eventually(() => check('kubectl label namespace default pod-security.kubernetes.io/warn=restricted'));
check('kubectl apply --validate=strict --filename kubernetes/varve.yaml');
if (process.argv.includes('rollout')) await checkRollout();
