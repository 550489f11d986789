/**
 * Reads each log's end offset after crash recovery, before replication resumes, from the node's `recovered` log lines.
 * This lets the checker detect a non-durable acknowledgement even if another replica happened to save the record.
 */
import { readFileSync } from 'node:fs';

export interface Opening {
  readonly partition: string;
  readonly logEnd: number;
}

/** Matches a whole `recovered` entry. The file also has other output, and lines cut short by a kill. */
const RECOVERED = /\{"level":[^{}\n]*"msg":"recovered"\}/g;

export class Openings {
  readonly #logFile: string;
  #takenBytes = 0;

  constructor(logFile: string) {
    this.#logFile = logFile;
  }

  /** The recovery reports logged since the last call, in order. */
  take(): Opening[] {
    const bytes = readFileSync(this.#logFile);
    const end = bytes.lastIndexOf('\n') + 1;
    const text = bytes.toString('utf8', this.#takenBytes, end);
    this.#takenBytes = end;
    return Array.from(text.matchAll(RECOVERED), ([line]) => {
      const { partition, logEnd } = JSON.parse(line) as Opening;
      return { partition, logEnd };
    });
  }
}
