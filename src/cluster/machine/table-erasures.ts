/** Carries the requests of a table's purge (table-leader/purger.ts) from its leader to the nodes that may have its bytes. */
import { VarveError } from '../../errors/errors.js';
import { membersOf } from '../../raft/membership.js';
import type { NodeId } from '../../raft/types.js';
import type { Store } from '../../store/store.js';
import {
  answerErasure,
  type ErasureNodes,
  type ErasureReply,
  type ErasureRequest,
} from '../../table-leader/replica-erasure.js';
import type { MachineContext } from '../machine-factories.js';
import type { Replica } from '../replica/replica.js';
import type { Channel } from './channels.js';

const CHANNEL = '__table_erasure';
/** No key is at a lower offset: a leader's first batch, the opening of a session and a request record come before it. */
const FIRST_WRITE_OFFSET = 3;
const DOWN: ErasureReply = { state: 'failed', reason: 'it is down or cannot be reached' };

/** `directories` are the data directories of the node's replicas in the leader's membership. */
type Request = readonly [topicId: string, directories: readonly string[], ErasureRequest];

export class TableErasures {
  readonly #node: MachineContext['node'];
  readonly #store: Store;
  /** A node that has been silent for this long is not asked, since the request would only time out. */
  readonly #silentMs: number;

  constructor(node: MachineContext['node'], store: Store, silentMs: number) {
    this.#node = node;
    this.#store = store;
    this.#silentMs = silentMs;
  }

  serve(): void {
    this.#channel.serve(([topicId, directories, request]) => {
      const store = this.#store;
      const log = this.#node.replicas.find((replica) => replica.log.topicId === topicId)?.log;
      const isMember = directories.length > 0;
      // The disk that has the replica may only be unmounted, and come back.
      if (directories.some((directory) => directory !== store.directoryId))
        return { state: 'failed', reason: 'the data directory that has its replica is missing' };
      return answerErasure({ store, topicId, log, isMember }, request);
    });
  }

  nodesOf(replica: Replica): ErasureNodes {
    const members = (): ReturnType<typeof membersOf> => membersOf(replica.membership.configuration);
    return {
      ids: () => {
        // Nothing lists the nodes that once had a replica, so all are asked. One that is down is left out only if the members have been
        // the same since before the first write.
        const mayHaveMoved = replica.membership.offset > FIRST_WRITE_OFFSET;
        const others = this.#node.cluster.view.nodes.filter(({ isUp }) => isUp || mayHaveMoved);
        return [...new Set([...members(), ...others].map(({ id }) => id))];
      },
      ask: (node, request) => {
        const directories = members().flatMap(({ id, directory }) => (id === node ? [directory] : []));
        return this.#ask(node, [replica.log.topicId, directories, request]);
      },
    };
  }

  async #ask(node: NodeId, request: Request): Promise<ErasureReply> {
    if (this.#channel.silentMs(node) > this.#silentMs) return DOWN;
    return this.#channel.request(node, request).catch((error: unknown) => {
      if (!(error instanceof VarveError)) throw error;
      return DOWN;
    });
  }

  get #channel(): Channel<Request, ErasureReply> {
    return this.#node.channel(CHANNEL);
  }
}
