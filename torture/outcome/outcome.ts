/** The ways in which a run can fail. The kind decides where to look, and the exit code of the command. */

/**
 * correctness: an invariant, the checker or the model was contradicted. liveness: the cluster made no progress after all faults
 * had ended. crash: the engine threw or stopped itself. tool: the torture tool or its machine failed, so the run says nothing
 * about the engine.
 */
export type FailureKind = 'correctness' | 'liveness' | 'crash' | 'tool';

/** A failure whose kind is known where it is thrown. */
export class RunError extends Error {
  readonly kind: FailureKind;

  constructor(kind: FailureKind, message: string, options?: { cause?: unknown }) {
    super(message, options);
    this.kind = kind;
  }
}

/** The first words of a failure's report. */
export function headline(kind: FailureKind): string {
  return kind === 'tool' ? 'TOOL ERROR (no verdict on the engine)' : `FAILED (${kind})`;
}

export const PASSED = 'passed: no guarantee was violated';
