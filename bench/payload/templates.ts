/**
 * Builds the records of a run and checks that they compress like their source. The result depends only on the plan, so every
 * client process builds the same records.
 */
import { Prng } from '../../harness/prng.js';
import { VarveError } from '../../src/errors/errors.js';
import { codecFor } from '../../src/record/codecs.js';
import { readEvents } from './events-file.js';
import { makeTemplates, RecordSource, type RecordTemplates, wholeEventTemplates } from './record-source.js';

export interface RecordsPlan {
  /** The file of events from which records are built. Default: the events that ship with the package. */
  readonly payloadFile?: string;
  /** One record per event of the file, instead of slices of one size. */
  readonly wholeEvents?: boolean;
  /** If set, records are generated text with this zstd compression ratio instead of events. */
  readonly compressible?: number;
  /** The run's batch sizes. The payload must not repeat within the largest batch. */
  readonly batch?: readonly ('record' | number)[];
}

/** zstd compression ratios, measured on samples of 256 KiB. */
export interface PayloadFigures {
  readonly recordBytes: number;
  /** The ratio of the payload file, or as requested by --compressible. */
  readonly sourceRatio: number;
  readonly recordsRatio: number;
  /** The file is smaller than a batch, and is followed by copies with substituted letters and digits. */
  readonly isExtended: boolean;
  /** The payload file's detected format. */
  readonly readAs?: string;
}

export interface Payload extends RecordTemplates {
  readonly figures: PayloadFigures;
}

const SAMPLE_BYTES = 256 * 1024;
const SAMPLES = 4;
const BISECTION_STEPS = 10;
/** Slices that compress within this fraction of their source are left as they are. */
const CLOSE_ENOUGH = 0.05;
const LETTERS = Buffer.from('ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/');
const ALL_BYTES = Buffer.from(Array.from({ length: 256 }, (_, byte) => byte));
const GENERATED_PERIOD = 64;

export async function templatesOf(plan: RecordsPlan, recordBytes: number): Promise<Payload> {
  const batchBytes = Math.max(SAMPLE_BYTES, ...(plan.batch ?? []).filter((batch) => batch !== 'record'));
  if (plan.compressible !== undefined) return generated(plan.compressible, recordBytes, batchBytes);
  const { events, format } = readEvents(plan.payloadFile);
  const source = Buffer.from(events.join('\n'));
  const sourceRatio = await ratioOf((at) => {
    const from = Math.floor(at * Math.max(0, source.length - SAMPLE_BYTES));
    return source.subarray(from, from + SAMPLE_BYTES);
  });
  const templates = plan.wholeEvents
    ? wholeEventTemplates(events, batchBytes)
    : await calibrated(makeTemplates(events, recordBytes, batchBytes), sourceRatio);
  const recordsRatio = await recordsRatioOf(templates);
  const meanBytes = Math.round((source.length + 1) / events.length - 1);
  const readAs = `${format}: ${events.length} × ${meanBytes} B on average`;
  return {
    ...templates,
    figures: { recordBytes, sourceRatio, recordsRatio, isExtended: source.length < batchBytes, readAs },
  };
}

/**
 * Headers interrupt the matches that a codec would find, so small slices compress worse than their source. To make up for that,
 * some records repeat the slice of the record before.
 */
async function calibrated(slices: RecordTemplates, ratio: number): Promise<RecordTemplates> {
  if ((await recordsRatioOf(slices)) >= ratio * (1 - CLOSE_ENOUGH)) return slices;
  return bisect(ratio, (fresh) => ({
    ...slices,
    count: slices.count / fresh,
    start: (n) => slices.start(Math.floor(n * fresh)),
  }));
}

/**
 * Generates text with the given compression ratio, by making part of every 64 characters random. Random letters still compress, so
 * the lowest ratios take random bytes.
 */
async function generated(ratio: number, recordBytes: number, batchBytes: number): Promise<Payload> {
  let alphabet = LETTERS;
  const withRandomPart = (part: number): RecordTemplates => {
    const random = new Prng(1);
    const text = Buffer.alloc(Math.max(batchBytes, recordBytes), '-');
    for (let at = 0; at < text.length; at += GENERATED_PERIOD) {
      const end = at + Math.floor(part * GENERATED_PERIOD + random.next());
      for (let i = at; i < end; i += 1) text[i] = alphabet[random.below(alphabet.length)] as number;
    }
    return makeTemplates(Buffer.concat([text, Buffer.from('\n')]), recordBytes, batchBytes);
  };
  if (ratio < (await recordsRatioOf(withRandomPart(1)))) alphabet = ALL_BYTES;
  const most = await recordsRatioOf(withRandomPart(0));
  if (ratio > most) {
    throw new VarveError(
      'INVALID_CONFIG',
      `--compressible: records of ${recordBytes} B allow ratios from 1 to ${most.toFixed(1)}, not ${ratio}`,
    );
  }
  const templates = await bisect(ratio, withRandomPart);
  const recordsRatio = await recordsRatioOf(templates);
  return { ...templates, figures: { recordBytes, sourceRatio: ratio, recordsRatio, isExtended: false } };
}

/** @param make builds records whose compression ratio falls as its argument grows from 0 to 1 */
async function bisect(ratio: number, make: (part: number) => RecordTemplates): Promise<RecordTemplates> {
  let [low, high] = [0, 1];
  for (let step = 0; step < BISECTION_STEPS; step += 1) {
    const middle = (low + high) / 2;
    if ((await recordsRatioOf(make(middle))) > ratio) low = middle;
    else high = middle;
  }
  return make((low + high) / 2);
}

function recordsRatioOf(templates: RecordTemplates): Promise<number> {
  const source = new RecordSource(templates, '1f9c03aa');
  return ratioOf((at) => {
    const sample = Buffer.alloc(SAMPLE_BYTES + source.maxRecordBytes);
    let sequence = Math.floor(at * Math.max(0, templates.count - SAMPLE_BYTES / source.recordBytes));
    for (let end = 0; end < SAMPLE_BYTES; ) end += source.fill(sample.subarray(end), 0, sequence++);
    return sample.subarray(0, SAMPLE_BYTES);
  });
}

/** @param sampleAt returns a sample at a relative position (0 to 1) in the data */
async function ratioOf(sampleAt: (at: number) => Buffer): Promise<number> {
  let [plain, compressed] = [0, 0];
  for (let i = 0; i < SAMPLES; i += 1) {
    const sample = sampleAt(i / (SAMPLES - 1));
    plain += sample.length;
    compressed += (await codecFor('zstd').compress(sample)).length;
  }
  return plain / compressed;
}
