/** The ways in which a run can fail. The kind decides where to look, and the exit code of the command. */

/**
 * correctness: an invariant, the checker or the model was contradicted. liveness: the cluster made no progress after all faults
 * had ended. crash: the engine threw or stopped itself. tool: the torture tool or its machine failed, so the run says nothing
 * about the engine.
 */
export type FailureKind = 'correctness' | 'liveness' | 'crash' | 'tool';

/** A kind of fault that is injected by tracing a node's system calls. */
export type TargetStage =
  | 'hold-fsync'
  | 'fail-fsync'
  | 'fail-write'
  | 'crash-states'
  | 'large-values'
  | 'majorities'
  | 'corrupt';

/** A way in which a target broke a promise. */
export interface TargetFinding {
  /** The fault, the symptom and, for a crash state, the lost operation and its call site, joined by colons. */
  readonly name: string;
  readonly kind: FailureKind;
  readonly message: string;
  readonly isAccepted: boolean;
}

/** A failure whose kind is known where it is thrown. */
export class RunError extends Error {
  readonly kind: FailureKind;

  constructor(kind: FailureKind, message: string, options?: { cause?: unknown }) {
    super(message, options);
    this.kind = kind;
  }
}

const LOG_LINE_LENGTH_MAX = 240;

/** The lines of a program's output, as a report shows them. */
export function quoted(output: string): string[] {
  return output.split('\n').map((line) => `  | ${line.slice(0, LOG_LINE_LENGTH_MAX)}`);
}

/** The first words of a failure's report. */
export function headline(kind: FailureKind): string {
  return kind === 'tool' ? 'TOOL ERROR (no verdict on the engine)' : `FAILED (${kind})`;
}

export const PASSED = 'passed: no guarantee was violated';
