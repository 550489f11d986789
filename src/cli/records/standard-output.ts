/** Writes users' bytes to standard output: unchanged to a file or a pipe, and escaped to a terminal. */
import { writeFileSync } from 'node:fs';
import { Socket } from 'node:net';
import { VarveError } from '../../errors/errors.js';
import { printableLines } from '../../input/terminal-text.js';

/** @returns false if the reader has closed the pipe */
export function writeOutput(bytes: Buffer): Promise<boolean> {
  return new Promise((resolve, reject) => {
    // Write to a file directly, because process.stdout would ignore a short write and lose output.
    if (!(process.stdout instanceof Socket)) {
      try {
        writeFileSync(1, bytes);
        resolve(true);
      } catch (error) {
        const { message } = error as Error;
        reject(new VarveError('DISK_FULL', `cannot write to standard output: ${message}`, { cause: error }));
      }
      return;
    }
    process.stdout.write(process.stdout.isTTY ? printableLines(bytes.toString()) : bytes, (error) => {
      if (error === null || error === undefined) resolve(true);
      else if ((error as NodeJS.ErrnoException).code === 'EPIPE') resolve(false);
      else reject(error);
    });
  });
}
