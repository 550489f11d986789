/**
 * Version 0.1.0 did not expand `~`, and read YAML names as numbers: `data: ~/d` made a folder named "~", `data: 2026.10` the
 * folder 2026.1, and `clusterId: 007` the cluster "7". A node that was formatted that way keeps its data directory and cluster.
 */
import { homedir } from 'node:os';
import type { NodeOptions } from '../cluster/node-options.js';
import { readOwner } from '../store/store.js';

export type LegacyNameListener = (details: { setting: string; configured: string; used: string }) => void;

export async function withLegacyNames(options: NodeOptions, onFound: LegacyNameListener): Promise<NodeOptions> {
  let { dataDirectory, clusterId } = options;
  const isCluster = (id: string): boolean => id === options.clusterId || id === asNumber(options.clusterId);
  let owner = await ownerOf(dataDirectory);
  if (owner === undefined) {
    const isInHome = `${dataDirectory}/`.startsWith(`${homedir()}/`);
    const legacy = isInHome ? `./~${dataDirectory.slice(homedir().length)}` : asNumber(dataDirectory);
    owner = await ownerOf(legacy);
    if (owner?.nodeId !== options.nodeId || !isCluster(owner.clusterId)) return options;
    onFound({ setting: 'data', configured: dataDirectory, used: legacy });
    dataDirectory = legacy;
  }
  if (owner.clusterId !== clusterId && isCluster(owner.clusterId)) {
    onFound({ setting: 'clusterId', configured: clusterId, used: owner.clusterId });
    clusterId = owner.clusterId;
  }
  return { ...options, dataDirectory, clusterId };
}

/** The node and cluster that own a data directory. Read errors are left for the node to report when it starts. */
function ownerOf(directory: string): ReturnType<typeof readOwner> {
  return readOwner(directory).catch(() => undefined);
}

/** The value that YAML reads from the text if it is not quoted. */
function asNumber(text: string): string {
  if (/^(true|false)$/i.test(text)) return text.toLowerCase();
  return Number.isNaN(Number(text)) ? text : String(Number(text));
}
