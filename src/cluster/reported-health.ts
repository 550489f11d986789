/** Turns findings into the sentences that a node reports, and the sentences of brokers into findings. */
import { shortageText } from '../disk/disk-errors.js';
import { type Finding, type FindingCode, found, type Severity, sentenceOf } from './finding.js';
import type { NodeHealth, NodeStatus, ReportedFinding } from './status.js';

/** The result of a readiness check, as sentences for an operator. */
export interface Readiness {
  /** Why the node cannot serve. Any reason makes `/readyz` answer 503. */
  readonly reasons?: readonly string[];
  /** What cannot be served, although the rest can. `/readyz` shows these as warnings, and `varve doctor` fails. */
  readonly faults?: readonly string[];
  /** What needs attention, although clients should still come to this node. */
  readonly warnings?: readonly string[];
}

/** A callback that reports a broker's readiness: see `Node.addReadinessCheck`. */
export type ReadinessCheck = () => Readiness;

type BasicStatus = Pick<NodeStatus, 'store' | 'missingFounders'> & Partial<Pick<NodeStatus, 'diskFailure'>>;

export function worded(finding: Finding): ReportedFinding {
  return { ...finding, message: sentenceOf(finding) };
}

export function messagesOf(findings: readonly ReportedFinding[], ...severities: Severity[]): string[] {
  return findings.filter(({ severity }) => severities.includes(severity)).map(({ message }) => message);
}

export function healthOf(findings: readonly ReportedFinding[]): NodeHealth {
  const [reasons, warnings] = [messagesOf(findings, 'unready'), messagesOf(findings, 'fault', 'warning')];
  return { reasons, warnings, ...(findings.length > 0 && { findings }) };
}

export function ofReadiness({ reasons, faults, warnings }: Readiness, code: FindingCode = 'other'): Finding[] {
  const of = (severity: Severity, texts: readonly string[] = []): Finding[] =>
    [texts].flat().flatMap((detail) => found(code, true, { severity, detail }));
  return [...of('unready', reasons), ...of('fault', faults), ...of('warning', warnings)];
}

/** The findings that follow from the state of the store and of the founding. */
export function basicFindings({ diskFailure = '', store, missingFounders }: BasicStatus): Finding[] {
  const isSpace = (store.shortage ?? 'space') === 'space';
  return [
    ...found('disk-failed', diskFailure !== '', { detail: diskFailure }),
    ...found(isSpace ? 'disk-full' : 'limit-reached', store.full === true, { detail: shortageText(store) }),
    ...found('founding', missingFounders),
  ];
}

export function findingsOf({ health }: Pick<NodeStatus, 'health'>): readonly ReportedFinding[] {
  return health?.findings ?? [];
}

export function reportedHealth(status: Pick<NodeStatus, 'health'>): NodeHealth {
  return healthOf(findingsOf(status));
}
