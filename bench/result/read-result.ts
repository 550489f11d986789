/** Reads and validates a result of `varve bench`, from JSON or from the HTML report. */
import { VarveError } from '../../src/errors/errors.js';
import { readTextFile } from '../../src/input/text-file.js';
import { parsePath } from '../../src/input/values.js';
import { type BenchResult, RESULT_SCHEMA, RESULT_SCHEMA_VERSION } from './result.js';

/** The HTML report embeds the result as JSON. */
const RESULT_IN_PAGE = /^<!doctype html>[\s\S]*<script type="application\/json" id="result">([\s\S]*?)<\/script>/;

/** @throws VarveError INVALID_ARGUMENT */
export function readResult(file: string): BenchResult {
  const result = readJson<BenchResult>(file);
  const { schema, schemaVersion } = result ?? {};
  if (schema !== RESULT_SCHEMA) {
    throw refused(file, 'is not a result of "varve bench": give its result.json or report.html');
  }
  if (schemaVersion !== RESULT_SCHEMA_VERSION) {
    throw refused(
      file,
      `has version ${JSON.stringify(schemaVersion)} of the result format, and this varve reads version ${RESULT_SCHEMA_VERSION}: repeat the run with this version`,
    );
  }
  return result as BenchResult;
}

/** @throws VarveError INVALID_ARGUMENT */
export function readJson<T>(file: string): Partial<T> | undefined {
  const text = readTextFile(parsePath(file), { code: 'INVALID_ARGUMENT' });
  try {
    const value: unknown = JSON.parse(RESULT_IN_PAGE.exec(text)?.[1] ?? text);
    return typeof value === 'object' && value !== null ? value : undefined;
  } catch (cause) {
    throw refused(file, `is not valid JSON: ${(cause as Error).message}`, cause);
  }
}

function refused(file: string, why: string, cause?: unknown): VarveError {
  return new VarveError('INVALID_ARGUMENT', `${file} ${why}`, { cause });
}
