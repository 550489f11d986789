/** Rollouts of deploy/kubernetes under a real controller manager. There is no kubelet: this file reports the pods' readiness. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { join } from 'node:path';
import { eventually, root, run } from './tools.mjs';

const kubectl = (...args) => run('kubectl', args);
const pods = () => JSON.parse(kubectl('get', 'pods', '--output=json')).items;
const isReady = ({ status }) => status.conditions?.some((each) => each.type === 'Ready' && each.status === 'True');
const readyCount = () => pods().filter(isReady).length;

/** Sets a pod's readiness. The transition is backdated, so that minReadySeconds has passed. */
function setReady(name, ready) {
  const condition = { type: 'Ready', status: ready ? 'True' : 'False', lastTransitionTime: '2020-01-01T00:00:00Z' };
  const patch = JSON.stringify({ status: { phase: 'Running', conditions: [condition] } });
  kubectl('patch', 'pod', name, '--subresource=status', '--patch', patch);
}

async function changeTemplateWithOnePodDown() {
  for (const id of [1, 2, 3]) await eventually(() => setReady(`varve-${id}`, id !== 1));
  kubectl('wait', 'poddisruptionbudget/varve', '--for=jsonpath={.status.currentHealthy}=2', '--timeout=3m');
  kubectl('rollout', 'restart', 'statefulset/varve');
}

/** Without a kubelet nothing can run in a pod, so a shell function gives the nodes' answer: yes, if the URL matches `allowed`. */
function startScript(allowed = '*', env = {}) {
  const source = `kubectl() { case $* in *" exec "${allowed}) echo 200 ;; *" exec "*) echo 503 no ;; *) command kubectl "$@" ;; esac; }; . "$0"`;
  const script = spawn('sh', ['-c', source, join(root, 'deploy/kubernetes/rollout.sh')], {
    env: { ...process.env, ...env },
  });
  script.output = '';
  for (const stream of [script.stdout, script.stderr]) stream.on('data', (chunk) => (script.output += chunk));
  return script;
}

/** Pods 1 and 3 share a machine. A pod that is bound to a machine stays until a kubelet confirms its end. */
async function checkMachines() {
  const create = (object) =>
    run('kubectl', ['create', '--filename=-'], { input: JSON.stringify({ apiVersion: 'v1', ...object }) });
  const stopping = () => pods().flatMap(({ metadata }) => (metadata.deletionTimestamp ? metadata.name : []));
  const together = ['varve-1', 'varve-3'];
  create({ kind: 'Node', metadata: { name: 'big' }, spec: { unschedulable: true } });
  for (const env of [{ MACHINE: 'big' }, {}]) {
    for (const name of together) create({ kind: 'Binding', metadata: { name }, target: { name: 'big' } });
    if (!env.MACHINE) kubectl('rollout', 'restart', 'statefulset/varve');
    const refused = startScript('never', env);
    await eventually(() => assert.match(refused.output, /kept varve-1 varve-3: no/));
    refused.kill();
    assert.deepEqual(stopping(), []);
    const allowed = startScript('*"node=1,3&"*', env);
    await eventually(() => assert.match(allowed.output, /evicted varve-1 varve-3/));
    allowed.kill();
    assert.deepEqual(stopping(), together);
    kubectl('delete', 'pod', ...together, '--force', '--wait=false');
    for (const name of together) await eventually(() => setReady(name, true));
  }
  console.log('passed: the pods of one machine stop together, and only if the cluster agrees');
}

export async function checkRollout() {
  const flags = ['--controllers=statefulset,disruption,serviceaccount', '--leader-elect=false', '--secure-port=0'];
  spawn('kube-controller-manager', ['--kubeconfig', process.env.KUBECONFIG, ...flags], { stdio: 'ignore' }).unref();
  await changeTemplateWithOnePodDown();
  const old = pods().map(({ metadata }) => metadata.uid);
  const script = startScript();
  await eventually(() => assert.match(script.output, /kept varve-3: .*disruption budget/));
  assert.equal(readyCount(), 2);
  console.log('passed: while one pod is not ready, a rollout keeps the other two');

  // Track the fewest ready pods. Only this loop makes pods ready, so it cannot miss the minimum.
  let fewest = 2;
  await eventually(() => {
    const all = pods();
    fewest = Math.min(fewest, all.filter(isReady).length);
    for (const pod of all) if (!isReady(pod)) setReady(pod.metadata.name, true);
    assert.equal(script.exitCode, 0, script.output);
  });
  assert.equal(fewest, 2);
  assert.equal(pods().filter(({ metadata }) => !old.includes(metadata.uid)).length, 3);
  console.log('passed: it then replaces every pod, with two ready throughout');

  await checkMachines();

  // Control case: this check fails once Kubernetes no longer needs the script.
  kubectl(
    'patch',
    'statefulset/varve',
    '--patch',
    '{"spec":{"updateStrategy":{"type":"RollingUpdate","rollingUpdate":{"partition":0}}}}',
  );
  await changeTemplateWithOnePodDown();
  await eventually(() => assert.equal(readyCount(), 1));
  console.log('passed: RollingUpdate takes the majority in the same situation');
  kubectl('apply', '--filename', join(root, 'deploy/kubernetes/varve.yaml'));
  assert.equal(kubectl('get', 'statefulset/varve', '--output=jsonpath={.spec.updateStrategy.type}'), 'OnDelete');
}
