/** What a run is given: its options, and the records that it sends. */
import type { Workload } from '../load/workload.js';
import type { Workspace } from '../machine/workspace.js';
import { type Payload, templatesOf } from '../payload/templates.js';
import type { BenchPlan } from '../plan/plan.js';
import { recordBytesFor, workloadOf } from '../plan/workload-plan.js';
import type { RemoteCluster } from '../remote/remote-cluster.js';
import type { LatencyLogs } from '../report/latency-logs.js';
import type { TablesToShow } from '../report/table.js';
import type { UnfinishedRun } from '../result/findings.js';
import type { BenchResult } from '../result/result.js';

export interface RunOptions extends Workspace {
  readonly plan: BenchPlan;
  readonly command: string;
  /** Set if and only if the plan targets an external cluster. */
  readonly remote?: RemoteCluster | undefined;
  /** Collects the latencies of each measurement. */
  readonly latencies: LatencyLogs;
  /** The run to resume; `plan` must be its plan. */
  readonly resumed?: UnfinishedRun;
  /** Called with resumable state after each part of the run. */
  readonly save: (run: UnfinishedRun, say: (line: string) => void) => void;
  /** Called with the result so far after each part of the run, and with the tables of it that are worth showing now. */
  readonly publish: (soFar: BenchResult, tables: TablesToShow) => void;
}

export interface RunRecords {
  /** The payload of each record size. */
  readonly templates: ReadonlyMap<number, Payload>;
  /** The workload that gets advice, if the plan has one. */
  readonly stated: { readonly workload: Workload; readonly payload: Payload } | undefined;
}

export async function recordsOf({ workload, ...plan }: BenchPlan): Promise<RunRecords> {
  const templates = new Map<number, Payload>();
  for (const size of plan.recordBytes) templates.set(size, await templatesOf(plan, size));
  if (workload === undefined) return { templates, stated: undefined };
  // The payload must not repeat within the largest batch of any client.
  const records = { ...plan, batch: [2 ** 20], wholeEvents: workload.valueBytes === undefined };
  const payload = await templatesOf(records, recordBytesFor(workload));
  return { templates, stated: { payload, workload: workloadOf(workload, payload) } };
}
