/** A load-generating child process of client-processes.ts. Handles one request at a time. */
import hdr from 'hdr-histogram-js';
import { ProcessLoad } from '../../src/cluster/node/process-load.js';
import { latencyHistogram } from '../load/load.js';
import { RecordSource } from '../payload/record-source.js';
import { templatesOf } from '../payload/templates.js';
import type { Answered, Asked, ProcessOrder, Questions } from './client-processes.js';
import { LocalClients } from './clients.js';

const load = new ProcessLoad();
let clients: LocalClients;
/** The latency histogram is incomplete until the load is drained, since records due in the measured interval may complete later. */
let latency = latencyHistogram();

type Answers = { readonly [Q in keyof Questions]: (argument: never) => Promise<ReturnType<Questions[Q]>> };

const ANSWERS: Answers = {
  async open({ target, shape, records, recordBytes, runId }: ProcessOrder) {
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

process.on('message', async ([question, argument]: Asked) => {
  const answered: Answered = await ANSWERS[question](argument as never).then(
    (value) => ({ value }),
    (error: Error) => ({ error: `failed: ${error.message}` }),
  );
  process.send?.(answered);
});
// Ctrl-C reaches the whole process group; the parent handles it.
process.on('SIGINT', () => {});
process.on('disconnect', () => process.exit(0));
