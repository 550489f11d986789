/**
 * Fetches a log's lost batches from peers, in turn, starting with the one that answered last. The leader has no special role.
 *
 * A peer that sends a bad CRC is told to check its copy. Below the log start there are no local epochs to rule out a divergent
 * history, so such batches are accepted only from a peer that knows them to be committed.
 */
import { VarveError } from '../../errors/errors.js';
import type { ByteRation } from '../../log/compaction/byte-ration.js';
import type { BatchSource, Log, OfferedBatches, Refusal, WantedBatches } from '../../log/log.js';
import { batchSizeAt, lastOffsetAt } from '../../record/record-batch.js';

export interface PeersBatches extends OfferedBatches {
  readonly highWatermark: number;
}

export interface RepairPeer {
  readonly id: number;
  /** Returns a prefix of the wanted batches. @throws VarveError if the peer has none, or does not answer */
  ask(log: Log, wanted: WantedBatches): Promise<PeersBatches>;
  /** Tells the peer that its batches from this offset on had a bad CRC. */
  reportBad(log: Log, offset: number): void;
}

export class PeerBatches implements BatchSource {
  readonly #log: Log;
  readonly #ration: ByteRation;
  #peers: readonly RepairPeer[];

  constructor(log: Log, peers: readonly RepairPeer[], ration: ByteRation) {
    this.#log = log;
    this.#peers = peers;
    this.#ration = ration;
  }

  async batches(
    wanted: WantedBatches,
    refuse: (offered: OfferedBatches) => Refusal | undefined,
  ): Promise<OfferedBatches> {
    const { offset } = wanted;
    const reasons: string[] = [];
    for (const peer of this.#peers) {
      try {
        const offered = await peer.ask(this.#log, wanted);
        await this.#ration.take(offered.bytes.length);
        const refusal = refuse(offered) ?? this.#refuseUncommitted(offset, offered);
        if (refusal === undefined) {
          this.#peers = [peer, ...this.#peers.filter((other) => other !== peer)];
          return offered;
        }
        if (refusal.fault === 'bytes') peer.reportBad(this.#log, offset);
        reasons.push(`node ${peer.id}: ${refusal.why}`);
      } catch (error) {
        if (!(error instanceof VarveError) || error.code === 'INVARIANT_BROKEN') throw error;
        reasons.push(`node ${peer.id}: ${error.message}`);
      }
    }
    throw new VarveError(
      'CORRUPT_LOG',
      `${this.#log.topic}-${this.#log.partition}: no replica can supply the corrupted range from offset ${offset} (${reasons.join('; ') || 'no other node is reachable'})`,
    );
  }

  #refuseUncommitted(offset: number, { bytes, highWatermark }: PeersBatches): Refusal | undefined {
    if (offset >= this.#log.start) return undefined;
    let end = offset;
    for (let at = 0; at < bytes.length; at += batchSizeAt(bytes, at)) end = lastOffsetAt(bytes, at) + 1;
    if (end <= highWatermark) return undefined;
    return { fault: 'history', why: `its records up to offset ${end} are not known to be committed` };
  }
}
