/** Streams a history line by line. Errors name the file, the line and the remedy. */
import { createReadStream } from 'node:fs';
import { VarveError } from '../../src/errors/errors.js';
import { type Line, LineError, parseJsonLine, readLines } from '../../src/input/lines.js';
import { cannotRead } from '../../src/input/text-file.js';
import { type CheckOptions, HistoryChecker, type Verdict } from './history-checker.js';
import type { Operation } from './operation.js';

const LINE_BYTES_MAX = 64 * 1024 * 1024;
const CHUNK_BYTES = 1024 * 1024;

/**
 * Checks the history in a file.
 * @throws VarveError INVALID_HISTORY: it cannot be read, or a line is wrong
 */
export async function checkHistoryFile(path: string, options: Omit<CheckOptions, 'name'> = {}): Promise<Verdict> {
  return await checkHistoryStream(createReadStream(path, { highWaterMark: CHUNK_BYTES }), { ...options, name: path });
}

/** Like `checkHistoryFile`, for a byte stream. */
export async function checkHistoryStream(
  stream: AsyncIterable<Uint8Array>,
  options: CheckOptions = {},
): Promise<Verdict> {
  const { name = 'history' } = options;
  const checker = new HistoryChecker({ ...options, name });
  try {
    for await (const line of readLines(stream, { maxBytes: LINE_BYTES_MAX })) {
      const operation = operationOf(line);
      if (operation !== undefined) checker.add(operation, line.number);
    }
  } catch (cause) {
    if (cause instanceof LineError) {
      throw new VarveError('INVALID_HISTORY', `${name}:${cause.line}: ${cause.message}`, { cause });
    }
    throw cause instanceof VarveError ? cause : cannotRead(name, cause, 'INVALID_HISTORY');
  }
  return checker.finish();
}

/** Parses a line of the history; undefined for a blank one. */
function operationOf(line: Line): Operation | undefined {
  try {
    return parseJsonLine(line) as Operation | undefined;
  } catch (error) {
    if (line.isTerminated || line.bytes.includes('\r')) throw error;
    const advice = 'the file ends inside this line; if its writer was cut off, remove the line';
    throw new LineError(line.number, `${(error as Error).message}; ${advice}`);
  }
}
