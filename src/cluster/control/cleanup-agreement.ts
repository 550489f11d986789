/**
 * Keeps one node's configuration from deleting a static topic's records. Each node configures such a topic for itself, but a leader's
 * retention deletes on all replicas. So nodes tell each other their settings when they connect, and a node applies its own only if
 * the nodes that would delete as much outnumber those that would keep more.
 */
import { VarveError } from '../../errors/errors.js';
import type { Log } from '../../log/log.js';
import type { LogOptions } from '../../log/options.js';
import { resolveLogOptions } from '../../log/resolved-options.js';
import type { NodeEvent } from '../../diagnostics/node-event.js';
import type { NodeId } from '../../raft/types.js';
import type { Connection } from '../../rpc/connection.js';
import { type Frame, unpackHeader } from '../../rpc/frame.js';
import { FrameType } from '../../rpc/protocol.js';
import type { PeerLink } from '../wire/peer-link.js';
import type { ConfiguredTopics } from './configured-topics.js';

const TOPICS_PER_FRAME = 5000;
const ANSWER_MS = 5000;

/** What a topic's settings keep. −1 is no limit; `history` is 0 if superseded records are compacted away. */
type Limits = readonly [retentionMs: number, retentionBytes: number, history: number];

export interface CleanupAgreementParts {
  readonly links: ReadonlyMap<NodeId, PeerLink>;
  event(level: NodeEvent['level'], event: string, details: NodeEvent['details']): void;
}

export class CleanupAgreement {
  readonly #parts: CleanupAgreementParts;
  readonly #configured: ConfiguredTopics;
  /** What each peer has last said, by topic id. It also counts while the peer is down. */
  readonly #heard = new WeakMap<PeerLink, Map<string, Limits>>();
  /** The ids of the topics whose dispute has been reported. */
  readonly #reported = new Set<string>();

  constructor(parts: CleanupAgreementParts, configured: ConfiguredTopics) {
    this.#parts = parts;
    this.#configured = configured;
  }

  /** Call this first on a new control connection, so that the settings arrive before any vote. */
  connected(link: PeerLink): void {
    const rows = this.#configured.all.map(({ topicId, log }) => [topicId, ...limitsOf(resolveLogOptions(log))]);
    // If the connection is lost, the next one repeats this.
    while (rows.length > 0) link.ask(FrameType.Cleanup, rows.splice(0, TOPICS_PER_FRAME), ANSWER_MS).catch(() => {});
  }

  /** @returns false for other frames */
  onFrame(link: PeerLink, { type, header, correlationId }: Frame, connection: Connection): boolean {
    if (type !== FrameType.Cleanup) return false;
    const heard = this.#heard.get(link) ?? new Map<string, Limits>();
    this.#heard.set(link, heard);
    for (const row of unpackHeader(header)) {
      if (!Array.isArray(row) || row.length !== 4 || typeof row[0] !== 'string' || !row.slice(1).every(Number.isFinite))
        throw new VarveError('PROTOCOL_ERROR', 'a row of a Cleanup frame is not a topic id and three numbers');
      heard.set(row[0], [row[1], row[2], row[3]]);
    }
    connection.reply(FrameType.CleanupReply, correlationId, []);
    return true;
  }

  /** Whether the log's retention and compaction have enough support. */
  allows({ topic, topicId, options }: Log): boolean {
    const own = limitsOf(options);
    const opposed: NodeId[] = [];
    // A node that does not configure the topic has the settings of one that does.
    let supporters = Number(this.#configured.byId.has(topicId));
    for (const link of this.#parts.links.values()) {
      const limits = this.#heard.get(link)?.get(topicId);
      if (limits?.some((limit, i) => own[i]! >= 0 && (limit < 0 || limit > own[i]!))) opposed.push(link.id);
      else if (limits !== undefined) supporters++;
    }
    if (opposed.length === 0 || supporters > opposed.length) {
      this.#reported.delete(topicId);
      return true;
    }
    if (!this.#reported.has(topicId)) {
      const message = `other nodes are configured to keep more of this topic, so this node deletes nothing of it: give all nodes the same cleanup and retention, or set them with "varve topic alter ${topic}"`;
      this.#parts.event('warn', 'cleanup-disputed', { topic, peers: opposed, message });
      this.#reported.add(topicId);
    }
    return false;
  }
}

function limitsOf({ cleanup, retentionMs, retentionBytes }: LogOptions): Limits {
  const history = cleanup.includes('compact') ? 0 : -1;
  return cleanup.includes('delete') ? [retentionMs, retentionBytes, history] : [-1, -1, history];
}
