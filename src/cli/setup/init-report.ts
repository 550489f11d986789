/** What `varve cluster init` prints: the hosts' nodes, and the operator's next steps. */
import { join } from 'node:path';
import { shellWord } from '../../input/terminal-text.js';
import { plural } from '../reports/plural.js';
import { newTable } from '../reports/topic-report.js';
import type { ClusterFolder } from './cluster-folder.js';
import { hostFolder, type Layout, type PlannedNode, planNodes } from './layout.js';
import { addressOf, CONFIG_DIRECTORY } from './node-config.js';

/** @param known the layout before this run */
export function initReport(
  layout: Layout,
  known: Layout | undefined,
  { written, updated }: ClusterFolder,
  out: string,
): string {
  const planned = planNodes(layout);
  const nodes = planned.filter(({ isRetired }) => !isRetired);
  if (written.length === 0) {
    // This command cannot know whether the steps of an earlier run were taken, or even read.
    const added = nodes.filter(({ isInitial }) => !isInitial);
    const restored = layout.restoredFrom === undefined ? [] : nodes.filter(({ isInitial }) => isInitial);
    const retired = planned.filter(({ isRetired }) => isRetired);
    const steps = [...restoreStep(restored), ...addStep(added), ...removeStep(retired)];
    return [
      `${out} is complete; nothing was written`,
      ...(steps.length > 0 ? ['If an earlier change is unfinished, these were its steps:', ...steps] : []),
    ].join('\n');
  }
  const before = known === undefined ? [] : planNodes(known);
  const leaving = planned.filter(({ host, isRetired }) => isRetired && written.includes(`${hostFolder(host)}/retired`));
  const names = Object.keys(layout.ports);
  const table = newTable(['node', 'host', 'data', 'ports'], ['right', 'left', 'left', 'left']);
  for (const { id, host, data, ports } of nodes) {
    table.push([id, host, data, names.map((name) => `${name}=${ports[name]}`).join(' ')]);
  }
  const path = (name: string): string => shellWord(join(out, name));
  const changed = layout.hosts.flat().filter((host) => written.some((name) => name.startsWith(`${hostFolder(host)}/`)));
  const joining = nodes.filter(
    ({ id, host, isInitial }) =>
      before[id - 1]?.isRetired || (!isInitial && written.includes(`${hostFolder(host)}/node-${id}.key`)),
  );
  const isRestore = layout.restoredFrom !== undefined && written.includes('ca.key');
  const hasNewPassword = written.includes('admin/password');
  const hostCount = layout.hosts.flat().length;
  return [
    `Wrote ${plural(written.length, 'file')} for the cluster ${layout.clusterId} to ${out}.`,
    table.toString(),
    ...(hostCount < 3
      ? [`Warning: with ${plural(hostCount, 'host')}, the cluster cannot survive the loss of one. Use three.`]
      : []),
    ...(known === undefined && layout.nodesPerHost === 1 && layout.roster === undefined
      ? ['Each host will use about one core. For more, run this again with --cores.']
      : []),
    '',
    ...(leaving.length > 0
      ? [
          `First move the replicas off the surplus nodes. If the cluster was never founded, delete ${shellWord(out)} and begin again instead.`,
          `  . ${path('admin/env')}`,
          ...removeStep(leaving),
        ]
      : []),
    isRestore
      ? `Put the backup on ${nodes[0]!.host}. Copy each of these folders to its host, and run "install.sh --restore BACKUP" there as root:`
      : 'Copy each of these folders to its host, and run its install.sh there as root:',
    ...changed.map((host) => `  ${path(hostFolder(host))}`),
    ...(updated.size > 0
      ? [
          'If the script says that it has kept the users or ACLs of a host, replace them from that folder:',
          `  sudo install -m 640 -g varve ${[...updated].join(' ')} ${CONFIG_DIRECTORY}`,
        ]
      : []),
    'Then, on this machine:',
    `  . ${path('admin/env')}`,
    ...(written.includes('ca.key') && !isRestore ? ['  varve cluster found'] : []),
    ...(isRestore ? restoreStep(nodes) : addStep(joining)),
    '  varve doctor',
    ...(updated.has('users.yaml') && hasNewPassword ? ['  varve user disconnect admin'] : []),
    ...(hasNewPassword ? [`The password of the user admin is in ${path('admin/password')}.`] : []),
    `Keep ${path('ca.key')} safe, and off the hosts.`,
  ].join('\n');
}

function addStep(nodes: readonly PlannedNode[]): string[] {
  const hosts = [...new Set(nodes.map(({ host }) => host))];
  return hosts.map((host) => {
    const peers = nodes.filter((node) => node.host === host).map((node) => `${node.id}@${addressOf(node)}`);
    return `  varve node add ${peers.join(',')}`;
  });
}

/** One command adds all nodes, with the hosts in turn, so that the first copies go to other hosts. */
function restoreStep([, ...others]: readonly PlannedNode[]): string[] {
  const peers = others.map((node) => `${node.id}@${addressOf(node)}`);
  return peers.length === 0 ? [] : [`  varve node add ${peers.join(',')}`];
}

function removeStep(nodes: readonly PlannedNode[]): string[] {
  return nodes.length === 0 ? [] : [`  varve node remove ${nodes.map(({ id }) => id).join(',')}`];
}
