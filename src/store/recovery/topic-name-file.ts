/**
 * The full name of a topic whose directory name is shortened. Recovery needs it for a log that no checkpoint lists yet, so it is
 * durable before the log is opened.
 */
import type { Disk } from '../../disk/disk.js';
import { VarveError } from '../../errors/errors.js';
import { parseLogFileName } from '../../segment/file-names.js';
import { TOPIC_PATTERN } from '../../conventions/topic-name.js';
import { TOPIC_NAME_FILE } from './own-files.js';

export function writeTopicName(disk: Disk, directory: string, topic: string): Promise<void> {
  return disk.replaceFile(`${directory}/${TOPIC_NAME_FILE}`, Buffer.from(`${topic}\n`));
}

/**
 * @param path of the data directory, for the error
 * @returns undefined if the creation of the directory was interrupted: it holds no log
 * @throws VarveError CORRUPT_LOG
 */
export async function readTopicName(disk: Disk, path: string, directory: string): Promise<string | undefined> {
  const topic = (await disk.readFile(`${directory}/${TOPIC_NAME_FILE}`))?.toString().trim() ?? '';
  const start = directory.slice(0, directory.indexOf('~'));
  if (TOPIC_PATTERN.test(topic) && topic.startsWith(start) && topic !== start) return topic;
  if (!(await disk.readDirectory(directory)).some(({ name }) => parseLogFileName(name))) return undefined;
  throw new VarveError(
    'CORRUPT_LOG',
    `${path}/${directory}/${TOPIC_NAME_FILE} is missing or corrupted; write the topic's full name into it, or replace this replica`,
  );
}
