/** The faults that the benchmark injects under load. */
import type { Acks } from '../../src/client/options.js';
import type { FlushMode } from '../../src/disk/disk.js';

interface FaultKind {
  readonly about: string;
  readonly nodes: 'leader' | 'all';
  /** Whether the fault is a power cut, which unlike a kill also loses the page cache. */
  readonly power: boolean;
  /** Before the fault, the leader is partitioned from its followers, but not from its clients, for this long. */
  readonly cutOffMs?: number;
}

export const FAULTS = {
  'kill-leader': { about: 'kill -9 of the leader', nodes: 'leader', power: false },
  'kill-all': { about: 'kill -9 of all nodes', nodes: 'all', power: false },
  'power-leader': { about: 'power cut of the leader', nodes: 'leader', power: true },
  'power-all': { about: 'power cut of all nodes', nodes: 'all', power: true },
  'cut-off': {
    about: 'leader isolated for 500 ms, then killed',
    nodes: 'leader',
    power: false,
    cutOffMs: 500,
  },
} as const satisfies Readonly<Record<string, FaultKind>>;

export type Fault = keyof typeof FAULTS;

export const FAULT_NAMES = Object.keys(FAULTS) as readonly Fault[];

export function faultKind(fault: Fault): FaultKind {
  return FAULTS[fault];
}

export function faultName(fault: Fault, { acks, flush }: { readonly acks: Acks; readonly flush: FlushMode }): string {
  return `${FAULTS[fault].about}, flush=${flush}, acks=${acks}`;
}
