/**
 * Schedules the two expensive steps of a new connection, its TLS handshake and its password hash, for all listeners of the process.
 *
 * - A client waits before its handshake, where it has cost nothing yet. Handshakes begin only as fast as passwords are hashed.
 * - Only the node's own work is rationed. No client holds a place while the node waits for it, so one that stalls delays nobody.
 * - Addresses take turns, and within an address the user names.
 * - A client that leaves is taken out of the line.
 *
 * TLS and hashing are not simulated, so this file uses the real clock and event loop.
 */
import type { Socket } from 'node:net';
import { availableParallelism } from 'node:os';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { VarveError } from '../main.js';
import { FairLine } from './fair-line.js';

/** A handshake blocks the event loop for a millisecond or two. */
const HANDSHAKES_PER_TURN = 4;
/** How long accepting may postpone the next handshakes. */
const ACCEPT_MS = 5;
/** A handshake is held back if its password would then wait for about this many hashes. */
const HASHES_AHEAD = 64;
/** Handshakes that are held back still begin at this rate. It is below one, so that the line of passwords shrinks. */
const HANDSHAKES_PER_HASH = 0.5;
/** More passwords than fit into the memory for clients that have not logged in, so that limit usually applies first. */
export const MAX_WAITING_HASHES = 16_384;
const TLS_HANDSHAKE_RECORD = 22;
/** One TLS record with its header (RFC 8446 §5.1). A client sends only its hello before the server answers. */
const MAX_HELLO_BYTES = 5 + 2 ** 14;

/** A client that wants to log in. */
export interface Applicant {
  /** The client's IP address. */
  readonly from: string;
  /** Wraps the wait for a hash, and supplies a signal that aborts when the client leaves. */
  readonly waitFor?: <T>(hash: (left: AbortSignal) => Promise<T>) => Promise<T>;
}

/** Leaves one core to the event loop, and half of libuv's threads to the store's file operations. */
export function hashThreads(cores: number, poolSize: string | undefined): number {
  return Math.max(1, Math.min(cores - 1, Number(poolSize ?? 4) >> 1));
}

export class Admission {
  readonly #handshakes: FairLine<() => void>;
  readonly #hashes: FairLine<() => Promise<void>>;
  #freeThreads: number;
  /** At 1, a handshake may begin although hashing is behind. */
  #credit = 0;
  #hasArrivals = false;
  #isBeginning = false;

  constructor(threads: number, random: () => number) {
    this.#freeThreads = threads;
    this.#handshakes = new FairLine(random);
    this.#hashes = new FairLine(random);
  }

  /**
   * Holds a new socket until its TLS handshake may begin.
   * @param onHello called when the client has spoken, and from then on waits for the node
   * @param begin must hand the socket to node:tls at once; never called for a client that has left
   */
  handshake(socket: Socket, onHello: () => void, begin: () => void): void {
    let hello: Buffer = Buffer.alloc(0);
    let withdraw: (() => boolean) | undefined;
    const leave = (): void => {
      withdraw?.();
      socket.destroy();
    };
    const start = (): void => {
      if (socket.destroyed) return;
      socket.pause().off('data', onData).off('end', leave).off('close', leave).unshift(hello);
      begin();
    };
    // The socket is read while it waits, since nothing else shows that the client has left.
    const onData = (chunk: Buffer): void => {
      hello = hello.length === 0 ? chunk : Buffer.concat([hello, chunk]);
      // node:tls refuses other protocols at no cost, and names the mistake.
      if (hello[0] !== TLS_HANDSHAKE_RECORD) start();
      else if (hello.length > MAX_HELLO_BYTES) leave();
      else if (withdraw === undefined) {
        withdraw = this.#handshakes.add([socket.remoteAddress ?? ''], start);
        onHello();
        void this.#beginHandshakes();
      }
    };
    this.#hasArrivals = true;
    socket.on('data', onData).on('end', leave).on('close', leave);
  }

  /**
   * Runs `work`, which hashes at most one password, when a thread is free.
   * @throws VarveError OVERLOADED; the signal's reason if the client leaves before its turn
   */
  hash<T>({ from, waitFor }: Applicant, user: string, work: () => Promise<T>): Promise<T> {
    const wait = (left?: AbortSignal): Promise<T> =>
      new Promise((resolve, reject) => {
        left?.throwIfAborted();
        if (this.#hashes.size >= MAX_WAITING_HASHES) throw new VarveError('OVERLOADED', 'too many logins at once');
        const withdraw = this.#hashes.add([from, user], () => work().then(resolve, reject));
        left?.addEventListener('abort', () => withdraw() && reject(left.reason));
        if (this.#freeThreads > 0) void this.#runHashes();
      });
    return waitFor === undefined ? wait() : waitFor(wait);
  }

  async #runHashes(): Promise<void> {
    this.#freeThreads--;
    while (this.#hashes.size > 0) {
      await this.#hashes.draw()!();
      this.#credit = Math.min(1, this.#credit + HANDSHAKES_PER_HASH);
      void this.#beginHandshakes();
    }
    this.#freeThreads++;
  }

  /** Ends when no handshake may begin. If some are held back, a hash is running, whose end calls this again. */
  async #beginHandshakes(): Promise<void> {
    if (this.#isBeginning) return;
    this.#isBeginning = true;
    for (let begun = 1; begun > 0 && this.#handshakes.size > 0; ) {
      await this.#letAccept();
      for (begun = 0; begun < HANDSHAKES_PER_TURN; begun++) {
        const start = this.#nextHandshake();
        if (start === undefined) break;
        start();
      }
    }
    this.#isBeginning = false;
  }

  /**
   * libuv accepts one connection in a turn, so short turns move the clients out of the kernel's queue, which overflows and is not fair.
   * There are at least two turns, since the end of a socket is read one turn after its data.
   */
  async #letAccept(): Promise<void> {
    await nextTurn();
    const until = performance.now() + ACCEPT_MS;
    do {
      this.#hasArrivals = false;
      await nextTurn();
    } while (this.#hasArrivals && performance.now() < until);
  }

  #nextHandshake(): (() => void) | undefined {
    if (this.#credit === 1) {
      this.#credit = 0;
      return this.#handshakes.draw();
    }
    const addresses = this.#hashes.width();
    if (addresses >= HASHES_AHEAD) return undefined;
    return this.#handshakes.draw((from) => addresses * this.#hashes.width(from) < HASHES_AHEAD);
  }
}

/** The nodes of one process share its event loop and its threads. */
export const admission = new Admission(
  hashThreads(availableParallelism(), process.env['UV_THREADPOOL_SIZE']),
  Math.random,
);
