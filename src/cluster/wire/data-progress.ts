/**
 * Judges a peer's data connection by its progress. Heartbeats take the other connection, so they pass while this one is stuck: in a
 * proxy, or on a path that drops large packets.
 *
 * The peer reports over the control connection how many bytes it has sent. The data connection is stuck if some are outstanding and
 * not one arrives during several reports. A slow link delivers something, and a frozen peer sends no reports.
 */

/** The number of checks without progress after which the connection is replaced. */
export const STUCK_CHECKS = 5;
/** If the next connection is also stuck within this many checks, the path is at fault. It then counts as broken for as long again. */
const MEMORY_CHECKS = 60;
/** The path also counts as broken while no data connection could be made for this many checks. */
const UNCONNECTED_CHECKS = 14;

export class DataProgress {
  /** The peer's count of sent bytes, if it has reported since the last check. */
  reportedBytes: number | undefined;
  /** Whether the last check found a backlog, of which something had arrived since the one before. */
  isDraining = false;
  #receivedBytes = 0;
  #checks = 0;
  #stuckChecks = 0;
  #unconnectedChecks = 0;
  #stuckAt = Number.NEGATIVE_INFINITY;
  #brokenUntil = 0;

  /** Whether new connections do not help. */
  get isBroken(): boolean {
    return this.#checks < this.#brokenUntil || this.#unconnectedChecks >= UNCONNECTED_CHECKS;
  }

  /**
   * @param receivedBytes what has arrived on the data connection; 0 if there is none
   * @returns whether the connection is stuck
   */
  check(receivedBytes: number): boolean {
    const { reportedBytes } = this;
    this.#checks++;
    if (reportedBytes === undefined) return false;
    const isWaiting = receivedBytes < reportedBytes && receivedBytes === this.#receivedBytes;
    this.isDraining = receivedBytes < reportedBytes && receivedBytes > this.#receivedBytes;
    this.#stuckChecks = isWaiting ? this.#stuckChecks + 1 : 0;
    this.#unconnectedChecks = receivedBytes === 0 ? this.#unconnectedChecks + 1 : 0;
    this.#receivedBytes = receivedBytes;
    this.reportedBytes = undefined;
    return this.#stuckChecks >= STUCK_CHECKS;
  }

  /** Called when either side has found the connection stuck. */
  noteStuck(): void {
    const since = this.#checks - this.#stuckAt;
    // Both sides may report the same connection.
    if (since > 2 && since <= MEMORY_CHECKS) this.#brokenUntil = this.#checks + MEMORY_CHECKS;
    this.#stuckAt = this.#checks;
    this.#stuckChecks = 0;
  }
}
