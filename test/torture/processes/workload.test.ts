/** The clients of a torture run, when no node answers them. */
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { Prng } from '../../../harness/prng.js';
import { HistoryRecorder } from '../../../torture/processes/load/history-recorder.js';
import { ProcessCluster } from '../../../torture/processes/cluster/process-cluster.js';
import { TOPIC_NAMES } from '../../../torture/processes/cluster/topics.js';
import { mayBeGone, Workload } from '../../../torture/processes/workload.js';
import { temporaryDirectory } from '../../temporary-directory.js';

test('a wait for acknowledgements during a fault times out', async () => {
  const history = new HistoryRecorder(join(temporaryDirectory(), 'history.jsonl'), 1000);
  const { until } = ProcessCluster.prototype;
  const cluster = {
    brokers: ['127.0.0.1:1'],
    topics: TOPIC_NAMES,
    partitions: [],
    until,
    patienceMs: 100,
  } as unknown as ProcessCluster;
  const workload = new Workload(cluster, history, new Prng(1), 0);
  onTestFinished(async () => {
    await workload.stop();
    history.close();
  });
  await expect(workload.more(1)).rejects.toThrow('timed out after 0.1 s waiting for an acknowledgement');
});

test('a consumer may be told that records are gone only where their loss is allowed', () => {
  const toldBy = (code: string): string[] => TOPIC_NAMES.filter((topic) => mayBeGone(topic, code));
  expect(toldBy('LOG_TRUNCATED')).toEqual(['async', 'none']);
  expect(toldBy('OFFSET_OUT_OF_RANGE')).toEqual(['async', 'none', 'shortened']);
  expect(toldBy('CORRUPT_BATCH')).toEqual([]);
});
