/**
 * Prepares the segment files for Kafka's tools after a clean close:
 *
 * - They are cut to their batches, because the tools take preallocated zeros for corruption. It cannot be done earlier, since a file
 *   is never shortened while the store has it mapped.
 * - Files with a tag in their name get hard links under the plain name, where the tools look for the log that an index belongs to.
 *   The next opening removes the links before the clean-shutdown marker, so they never exist while a log is open.
 *
 * The store does not depend on either: the checkpoint has the names and lengths. So this asks for no fsync, and a failure is not
 * reported.
 */
import type { Disk } from '../disk/disk.js';
import type { LogState } from '../journal/log-state.js';
import { inParallel } from '../concurrency/in-parallel.js';
import { aliasesOf, logFileName, partitionDirectory } from '../segment/file-names.js';

const PARALLEL_LOGS = 32;

/** @param states the logs' states in the final checkpoint. Corrupted segments stay as they are. */
export async function trimSegments(disk: Disk, states: Iterable<LogState>): Promise<void> {
  await inParallel(states, PARALLEL_LOGS, async ({ topic, partition, topicId, segments }) => {
    const directory = partitionDirectory(topic, partition, topicId);
    for (const segment of segments) {
      if (segment.damaged !== undefined) continue;
      const path = `${directory}/${logFileName(segment)}`;
      const size = (await disk.fileSize(path)) ?? 0;
      if (size > segment.length) await disk.truncateFile(path, segment.length, { syncLater: true });
      for (const { file, alias } of aliasesOf(segment)) {
        // Ignore failures: a short segment has no index file, and some file systems have no hard links.
        await disk.link(`${directory}/${file}`, `${directory}/${alias}`).catch(() => {});
      }
    }
  }).catch(() => {});
}
