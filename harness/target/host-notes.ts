/** What the key-value workload and check tell the run about themselves, on descriptor 5 between the steps of the check. */
export const NOTE_PREFIX = '# ';

/**
 * `del`, `batch` and `close`: the store has that method.
 * `finished`: the role ran to its end, so an exit with code 0 was not the store's.
 * `refused`: the workload ran to its end, and the store had answered some writes with an error.
 * `stuck`: a call has not finished, and the process has nothing left to wait for.
 */
export type HostNote = 'del' | 'batch' | 'close' | 'finished' | 'refused' | 'stuck';
