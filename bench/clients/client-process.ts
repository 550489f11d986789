/** A load-generating child process of client-processes.ts. Handles one request at a time. */
import hdr from 'hdr-histogram-js';
import { ProcessLoad } from '../../src/cluster/node/process-load.js';
import { latencyHistogram } from '../load/load.js';
import { RecordSource } from '../payload/record-source.js';
import { type RecordsPlan, templatesOf } from '../payload/templates.js';
import { type LoadShape, LocalClients, type Target } from './clients.js';

const load = new ProcessLoad();
let clients: LocalClients;
/** The latency histogram is incomplete until the load is drained, since records due in the measured interval may complete later. */
let latency = latencyHistogram();

/** The requests that a child process handles. */
export type Questions = typeof ANSWERS;
export type Asked = readonly [question: keyof Questions, ...args: unknown[]];
export type Answered = { readonly value: unknown } | { readonly error: string };

const ANSWERS = {
  async open(target: Target, shape: LoadShape, records: RecordsPlan, recordBytes: number, runId: string) {
    load.start();
    clients = await LocalClients.open(target, new RecordSource(await templatesOf(records, recordBytes), runId), shape);
  },
  warmUp: (ms: number) => clients.warmUp(ms),
  async measure(ms: number) {
    const { latency: ofRecords, ...measured } = await clients.measure(ms);
    latency = ofRecords;
    return measured;
  },
  async drain(ms: number) {
    const isDrained = await clients.drain(ms);
    const { ledger, errors, firstError, inFlight } = clients;
    return {
      isDrained,
      inFlight,
      marks: ledger.marks,
      latency: hdr.encodeIntoCompressedBase64(latency),
      errors,
      firstError: firstError?.message,
    };
  },
  figures: async () => load.take(),
};

process.on('message', async ([question, ...args]: Asked) => {
  const answered: Answered = await Reflect.apply(ANSWERS[question], undefined, args).then(
    (value: unknown) => ({ value }),
    (error: Error) => ({ error: `failed: ${error.message}` }),
  );
  process.send?.(answered);
});
// Ctrl-C reaches the whole process group; the parent handles it.
process.on('SIGINT', () => {});
process.on('disconnect', () => process.exit(0));
