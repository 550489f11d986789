/** Reports the errors that no caller awaits. */

export type Report = (error: Error) => void;

const REPEAT_MS = 1000;

/** An outage fails thousands of calls alike, so an error that repeats the previous one is reported once a second. */
export function reportTo(onError: Report = (error) => process.emitWarning(error)): Report {
  let last: { readonly message: string; readonly at: number } | undefined;
  return (error) => {
    const at = performance.now();
    if (last !== undefined && error?.message === last.message && at - last.at < REPEAT_MS) return;
    last = { message: error?.message, at };
    onError(error);
  };
}
