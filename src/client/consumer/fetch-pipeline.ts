/**
 * Keeps several fetches of one partition in flight while it has a backlog, so that a round trip does not limit it to one response.
 *
 * The offset of a fetch is unknown until the one before is answered, so each asks the node to continue from there. A response is
 * used only if it begins where the reader is; otherwise all are dropped, and an ordinary fetch follows.
 */
import { baseOffsetAt, BATCH_HEADER_BYTES } from '../../record/record-batch.js';
import type { Reply } from '../../rpc/connection.js';
import { type FetchHeader, type FetchReplyHeader, FrameType } from '../../rpc/protocol.js';
import type { NodeLink } from '../node-link.js';
import { type FetchOptions, fetchFrom, PIPELINE_BYTES, type Read } from './node-fetches.js';

const MAX_WINDOW = 16;
/** The latency limit of pipelined fetches, since commits and metadata requests queue behind them on the same connection. */
const MAX_LATENCY_MS = 1000;

/** How many pipelined responses of one node may be outstanding. It grows until queueing doubles their latency, as in TCP Vegas. */
class FetchWindow {
  size = 0;
  used = 0;
  /** The number of pipelines that share this window. */
  users = 0;
  #lowestMs = Number.POSITIVE_INFINITY;

  noteLatency(ms: number): void {
    this.#lowestMs = Math.min(this.#lowestMs, ms);
    const isQueueing = ms > Math.min(2 * this.#lowestMs, MAX_LATENCY_MS);
    this.size = Math.max(0, Math.min(MAX_WINDOW, this.size + (isQueueing ? -0.5 : 1)));
  }
}

/** The fetch window of each node link. Consumers do not share links. */
const windows = new WeakMap<NodeLink, FetchWindow>();

interface Chain {
  readonly link: NodeLink;
  readonly window: FetchWindow;
  /** The pending fetch responses, oldest first. */
  readonly replies: Promise<Reply>[];
}

export class FetchPipeline {
  readonly #options: FetchOptions;
  /** The chain of pipelined fetches; set while the partition has a backlog. */
  #chain: Chain | undefined;
  #isClosed = false;

  constructor(options: FetchOptions) {
    this.#options = options;
  }

  /** Like `fetchFrom`, but pipelined. Only one call may run at a time. */
  async fetch(link: NodeLink, read: Read, timeoutMs: number): Promise<Reply> {
    try {
      let reply = link === this.#chain?.link ? await takeFirst(this.#chain) : undefined;
      if (reply === undefined || reply.body.length < BATCH_HEADER_BYTES || baseOffsetAt(reply.body, 0) !== read[2]) {
        this.#drop();
        reply = await timed(link, fetchFrom(link, read, this.#options, timeoutMs));
      }
      this.#refill(link, read, reply);
      return reply;
    } catch (error) {
      this.#drop();
      throw error;
    }
  }

  close(): void {
    this.#isClosed = true;
    this.#drop();
  }

  #refill(link: NodeLink, [topic, partition, offset, topicId]: Read, { header, body }: Reply): void {
    const { maxBytes, isolation, requestTimeoutMs } = this.#options;
    if (this.#isClosed) return;
    const [highWatermark, _logStart, nextOffset, lastStableOffset = highWatermark] = header as FetchReplyHeader;
    const end = isolation === 'read_committed' ? lastStableOffset : highWatermark;
    // Pipeline only after a large response within `maxBytes`. An oversized batch would exceed the window's memory
    // bound.
    const isRegular = body.length >= PIPELINE_BYTES && body.length <= maxBytes;
    const backlog = isRegular ? Math.floor((end - nextOffset) / (nextOffset - offset)) : 0;
    if (this.#chain === undefined) {
      if (!(backlog > 0)) return;
      this.#chain = { link, window: windowOf(link), replies: [] };
      this.#chain.window.users++;
    }
    const { window, replies } = this.#chain;
    while (window.used < window.size && replies.length < Math.min(backlog, window.size / window.users)) {
      const request: FetchHeader = [
        topic,
        partition,
        nextOffset,
        maxBytes,
        0,
        0,
        topicId,
        isolation,
        replies.length > 0,
      ];
      replies.push(timed(link, link.request(FrameType.Fetch, request, requestTimeoutMs)));
      window.used++;
    }
  }

  #drop(): void {
    if (this.#chain === undefined) return;
    const { window, replies } = this.#chain;
    this.#chain = undefined;
    window.users--;
    // The abandoned fetches count against the window until their replies have arrived.
    void Promise.allSettled(replies).then(() => (window.used -= replies.length));
  }
}

function takeFirst({ window, replies }: Chain): Promise<Reply> | undefined {
  return replies.shift()?.finally(() => window.used--);
}

function windowOf(link: NodeLink): FetchWindow {
  if (!windows.has(link)) windows.set(link, new FetchWindow());
  return windows.get(link)!;
}

/** Reports the latency of a large response to the link's window. A failure is left to whoever awaits the response. */
function timed(link: NodeLink, reply: Promise<Reply>): Promise<Reply> {
  const sentMs = link.environment.monotonic();
  reply.then(
    ({ body }) => body.length >= PIPELINE_BYTES && windowOf(link).noteLatency(link.environment.monotonic() - sentMs),
    () => {},
  );
  return reply;
}
