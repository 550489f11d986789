/**
 * Finds corruption in a node's logs (scrubber.ts), repairs it from peers (repairer.ts), and serves the peers' repairs. No leader
 * is involved.
 *
 * It uses two frames on the data connection. LostBatches requests batches. BadBatches tells a sender that its batches had a bad
 * CRC; the sender checks its own copy and, if that is corrupted, stops leading until repaired.
 */
import type { Environment } from '../../system/environment.js';
import { VarveError } from '../../errors/errors.js';
import type { DamageReport, Log } from '../../log/log.js';
import type { Connection } from '../../rpc/connection.js';
import type { Frame } from '../../rpc/frame.js';
import { FrameType, type LostBatchesReplyHeader } from '../../rpc/protocol.js';
import type { SideFiles } from '../../store/side-files.js';
import { checkCopy } from './copy-check.js';
import { isReadable, readLostBatches } from './lost-batches.js';
import type { NodeEvent } from '../../diagnostics/node-event.js';
import { DISK_RATES, type ResolvedNodeOptions } from '../node-options.js';
import type { Partitions } from '../replica/partitions.js';
import type { RepairPeer } from './peer-batches.js';
import type { PeerLink } from '../wire/peer-link.js';
import { Repairer } from './repairer.js';
import type { Replica } from '../replica/replica.js';
import { badBatchesHeader, lostBatchesHeader } from '../wire/request-headers.js';
import { Scrubber } from './scrubber.js';

/** A peer that does not answer in this time is skipped. */
const ANSWER_MS = 5000;

export interface LogCareHost {
  readonly environment: Environment;
  readonly options: ResolvedNodeOptions;
  readonly partitions: Partitions;
  readonly files: SideFiles;
  storesOnDisk(): number;
  /** @see ScrubberOptions.writingMs */
  writingMs(): number;
  links(): Iterable<PeerLink>;
  event(level: NodeEvent['level'], event: string, details: NodeEvent['details']): void;
  onFatal(error: unknown): void;
}

export class LogCare {
  readonly #host: LogCareHost;
  readonly #scrubber: Scrubber;
  readonly #repairer: Repairer;
  /** How much of each replica's corruption has been reported. */
  readonly #told = new WeakMap<Replica, number>();

  constructor(host: LogCareHost) {
    this.#host = host;
    const { environment, options } = host;
    const onFatal = (error: unknown): void => host.onFatal(error);
    this.#scrubber = new Scrubber({
      environment,
      intervalMs: options.scrubIntervalMs,
      get bytesPerSecond(): number {
        const rate = options.scrubBytesPerSecond;
        return rate === DISK_RATES.scrubBytesPerSecond ? Math.ceil(rate / host.storesOnDisk()) : rate;
      },
      writingMs: () => host.writingMs(),
      logs: () => host.partitions.replicas.map(({ log }) => log),
      files: host.files,
      onFatal,
    });
    this.#repairer = new Repairer({
      environment,
      bytesPerSecond: options.repairBytesPerSecond,
      peers: () => Array.from(host.links(), peerOf).filter((peer) => peer !== undefined),
      onRepaired: ({ name }, report) => host.event('info', 'repaired', { partition: name, ...report }),
      onFailed: ({ name }, error) =>
        host.event('warn', 'repair-failed', { partition: name, code: error.code, message: error.message }),
      onFatal,
    });
  }

  get scrubber(): Scrubber['stats'] {
    return this.#scrubber.stats;
  }

  get findings(): Scrubber['findings'] {
    return this.#scrubber.findings;
  }

  get repairs(): Repairer['stats'] {
    return this.#repairer.stats;
  }

  /** Call once all replicas are open. */
  start(): void {
    for (const replica of this.#host.partitions.replicas) this.noteHealth(replica);
    this.#scrubber.start();
  }

  async stop(): Promise<void> {
    await Promise.all([this.#scrubber.stop(), this.#repairer.stop()]);
  }

  noteHealth(replica: Replica): void {
    const { health, damaged } = replica.log;
    if (health === 'sound') this.#told.delete(replica);
    if (health !== 'damaged') return;
    if (damaged.length > (this.#told.get(replica) ?? -1)) {
      const message = damaged.map(describe).join('; ') || 'the producer state is incomplete';
      this.#host.event('warn', 'damaged', { partition: replica.name, ranges: damaged.length, message });
    }
    this.#told.set(replica, damaged.length);
    this.#repairer.add(replica);
  }

  /** Retries failed repairs, since a newly connected peer may have the batches that they need. */
  peerUp(): void {
    this.#repairer.retry();
  }

  /** @see ReplicaHost.checkCopy */
  async checkCopy({ log }: Replica, link: PeerLink | undefined): Promise<void> {
    const peer = link && peerOf(link);
    if (peer === undefined) throw new VarveError('CONNECTION_LOST', 'the node is not connected');
    await checkCopy(log, peer);
  }

  /** Tells a peer that batches it sent have a bad CRC. */
  reportBad(link: PeerLink, { log }: Replica, offset: number): void {
    link.reportBad([log.topicId, log.partition, offset]);
  }

  /** @returns false if the frame is not about repair */
  onFrame(link: PeerLink, frame: Frame, connection: Connection): boolean {
    if (frame.type === FrameType.LostBatches) this.#answer(frame, connection);
    else if (frame.type === FrameType.BadBatches) this.#onBadBatches(link, frame);
    else return false;
    return true;
  }

  #answer(frame: Frame, connection: Connection): void {
    const [topicId, partition, offset, end, isAny] = lostBatchesHeader(frame.header);
    const { correlationId } = frame;
    const log = this.#host.partitions.find(topicId, partition)?.log;
    if (log === undefined) {
      connection.replyError(correlationId, new VarveError('UNKNOWN_PARTITION', 'this node has no such partition'));
      return;
    }
    readLostBatches(log, { offset, end, form: isAny ? 'any' : 'original' }).then(
      ({ views, compactedTo, tombstonesRemovedTo }) => {
        const header: LostBatchesReplyHeader = [log.highWatermark, compactedTo, tombstonesRemovedTo];
        connection.reply(FrameType.LostBatchesReply, correlationId, header, views);
      },
      (error: unknown) => {
        if (error instanceof VarveError) connection.replyError(correlationId, error);
        else this.#host.onFatal(error);
      },
    );
  }

  #onBadBatches(link: PeerLink, frame: Frame): void {
    const [topicId, partition, offset] = badBatchesHeader(frame.header);
    const replica = this.#host.partitions.find(topicId, partition);
    if (replica === undefined) return;
    const { log, name } = replica;
    isReadable(log, offset).then(
      (readable) => {
        this.#host.event('warn', 'bad-batches', { partition: name, peer: link.id, offset, rottenHere: !readable });
        if (!readable) log.suspect(offset);
      },
      (error: unknown) => this.#host.onFatal(error),
    );
  }
}

/** A peer as a source of repair data; undefined while it is not connected. */
function peerOf(link: PeerLink): RepairPeer | undefined {
  if (!link.isUp('data')) return undefined;
  return {
    id: link.id,
    ask: ({ topicId, partition }: Log, { offset, end, form }) =>
      new Promise((resolve, reject) => {
        link.askForLost([topicId, partition, offset, end, form === 'any'], ANSWER_MS, (error, header, body) => {
          if (error !== undefined) return reject(error);
          const [highWatermark, compactedTo, tombstonesRemovedTo] = header as LostBatchesReplyHeader;
          // Copy the body, since the connection reuses its buffer.
          resolve({ highWatermark, compactedTo, tombstonesRemovedTo, bytes: Buffer.from(body) });
        });
      }),
    reportBad: ({ topicId, partition }, offset) => link.reportBad([topicId, partition, offset]),
  };
}

function describe({ baseOffset, lastOffset, reason }: DamageReport): string {
  return `offsets ${baseOffset ?? '?'} to ${lastOffset ?? '?'}: ${reason}`;
}
