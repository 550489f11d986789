/** A node's clock, network, storage and process. The simulator supplies its own, so no other file here accesses them directly. */
import { locate } from '../../disk/disk-location.js';
import { systemEnvironment } from '../../system/environment.js';
import { FEATURE_LEVEL } from '../../conventions/features.js';
import { openNodeStore, readOwner, readSideFile } from '../../store/store.js';
import { Raft } from '../../raft/raft.js';
import type { RaftOptions } from '../../raft/types.js';
import { codecFor } from '../../record/codecs.js';
import { tcpTransport } from '../../rpc/transport.js';
import { NodeCore } from './node-core.js';
import { ProcessLoad } from './process-load.js';
import type { NodeRuntime } from './runtime-types.js';

export type { NodeRuntime, NodeStorage } from './runtime-types.js';

export const systemRuntime: NodeRuntime = Object.freeze({
  openCore: NodeCore.open,
  environment: systemEnvironment,
  transport: tcpTransport,
  storage: { readOwner, readSideFile, openStore: openNodeStore, locate },
  createCore: (options: RaftOptions) => new Raft(options),
  codecFor,
  featureLevel: FEATURE_LEVEL,
  createLoad: () => new ProcessLoad(),
});
