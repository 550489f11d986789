/** What a node needs from its surroundings. node-runtime.ts supplies the real ones, and the simulator its own. */
import type { locate } from '../../disk/disk-location.js';
import type { Log } from '../../log/log.js';
import type { Raft } from '../../raft/raft.js';
import type { RaftOptions } from '../../raft/types.js';
import type { codecFor } from '../../record/codecs.js';
import type { Transport } from '../../rpc/transport.js';
import type { openNodeStore, readOwner, readSideFile } from '../../store/store.js';
import type { Environment } from '../../system/environment.js';
import type { LoadFigures } from './process-load.js';

export interface NodeStorage {
  readonly readOwner: typeof readOwner;
  readonly readSideFile: typeof readSideFile;
  readonly openStore: typeof openNodeStore;
  readonly locate?: typeof locate;
}

export interface NodeRuntime {
  /**
   * `NodeCore.open`, which is here so that a simulation never waits for its code to load. It has no type, since the package's public
   * types reach this interface, and would then reach all parts of a node.
   */
  readonly openCore: unknown;
  readonly environment: Environment;
  readonly transport: Transport;
  readonly storage: NodeStorage;
  /** Creates a replica's Raft core. The simulator uses this to observe it. */
  readonly createCore: (options: RaftOptions, log: Log) => Raft;
  /** The codecs for topics' compression. The simulator's codecs use no threads. */
  readonly codecFor: typeof codecFor;
  /** The highest supported feature level. Tests change it to imitate other releases. */
  readonly featureLevel: number;
  /** Creates the process load monitor. Call `start` and `stop` once each. */
  readonly createLoad: () => {
    start(): void;
    stop(): void;
    take(): LoadFigures;
    shareHost?(nodes: number): void;
    host?(): { readonly cores: number; readonly loadAverage: number };
    readonly memoryShareBytes?: number;
    readonly heap?: { shortage(now: number): string | undefined };
  };
}
