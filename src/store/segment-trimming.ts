/**
 * Cuts segment files to their batches after a clean close, so that Kafka's tools can read them: those take preallocated zeros for
 * corruption. It cannot be done earlier, since a file is never shortened while the store has it mapped.
 *
 * The store does not depend on it: the checkpoint has the lengths. So it asks for no fsync, and a failure, which leaves
 * files longer, is not reported.
 */
import type { Disk } from '../disk/disk.js';
import type { LogState } from '../journal/log-state.js';
import { inParallel } from '../in-parallel.js';
import { logFileName, partitionDirectory } from '../segment/file-names.js';

const PARALLEL_LOGS = 32;

/** @param states of the final checkpoint. Corrupted segments stay as they are. */
export async function trimSegments(disk: Disk, states: Iterable<LogState>): Promise<void> {
  await inParallel(states, PARALLEL_LOGS, async ({ topic, partition, topicId, segments }) => {
    for (const segment of segments) {
      if (segment.damaged !== undefined) continue;
      const path = `${partitionDirectory(topic, partition, topicId)}/${logFileName(segment)}`;
      const size = (await disk.fileSize(path)) ?? 0;
      if (size > segment.length) await disk.truncateFile(path, segment.length, { syncLater: true });
    }
  }).catch(() => {});
}
