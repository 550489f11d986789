/**
 * Tests a node's disk and data connections on request. A hung fsync, or a path that drops large packets, shows only once something is
 * written, so an idle node cannot vouch for them otherwise.
 */
import type { ControlPlane } from '../control/control-plane.js';
import { found } from '../finding.js';
import { succeeds } from '../moves/parts.js';
import { findingsOf, healthOf, worded } from '../reported-health.js';
import type { NodeStatus } from '../status.js';
import type { PeerLink } from '../wire/peer-link.js';

const PROBE_MS = 2000;
/** Larger than a jumbo frame, so that it fills a packet on any network. */
const ECHO = Buffer.alloc(10 * 1024);

type OwnStatus = Omit<NodeStatus, 'partitions'>;
type Replication = { readonly links: ReadonlyMap<number, PeerLink>; readonly plane: ControlPlane };

export class Probe {
  readonly #replication: Replication;
  readonly #read: () => OwnStatus;
  /** The test write in progress. Later probes share it, so that none pile up behind a hung disk. */
  #writing: Promise<void> | undefined;

  constructor(replication: Replication, read: () => OwnStatus) {
    this.#replication = replication;
    this.#read = read;
  }

  /** Runs the tests. In the status, a failed write is a reason, and a data connection that has failed its test is down. */
  async status(): Promise<OwnStatus> {
    const links = [...this.#replication.links.values()];
    const [hasSynced, ...echoes] = await Promise.all([
      this.#testDisk(),
      ...links.map((link) => link.echo(ECHO, PROBE_MS)),
    ]);
    const silent = new Set(links.filter((_, i) => !echoes[i]).map(({ id }) => id));
    const status = this.#read();
    const unsynced = found('disk-test-failed', !hasSynced, { detail: PROBE_MS / 1000 });
    return {
      ...status,
      peers: status.peers.map((peer) => ({ ...peer, data: peer.data && !silent.has(peer.nodeId) })),
      health: healthOf([...findingsOf(status), ...unsynced.map(worded)]),
    };
  }

  #testDisk(): Promise<boolean> {
    const { controller, mover } = this.#replication.plane;
    // This journal record changes nothing, and all logs share the journal.
    this.#writing ??= controller.replica.log.saveHighWatermark().finally(() => (this.#writing = undefined));
    return succeeds(mover.parts, this.#writing, PROBE_MS);
  }
}
