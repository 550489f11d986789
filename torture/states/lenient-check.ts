/**
 * Finds out what a user's check can notice, by trying it where the answer is known. One that accepts the old state still tests atomicity,
 * unless it also accepts emptied files.
 */
import type { Image } from '../trace/data-directory.js';
import { FileContent } from '../trace/file-content.js';
import type { StagesRun } from './stages-run.js';
import type { StoreSubject } from './store-subject.js';
import type { Recording } from './subject.js';

/** Whether the check passes without anything that the workload wrote and promised. Makes the run inconclusive if it notices nothing. */
export async function acceptsOldState(run: StagesRun, store: StoreSubject, first: Recording): Promise<boolean> {
  const debt = first.ledger.debtAt(Number.MAX_VALUE, 'kill');
  if (await store.check({ images: [store.prepared], debt })) return false;
  if ((await store.check({ images: [emptied(store.prepared, first.disks[0]!.image())], debt })) === undefined)
    run.giveWay('lenient-check', 'the check passes even if each file that was written is empty');
  return true;
}

function emptied(start: Image, end: Image): Image {
  return new Map(
    [...end].map(([path, inode]) => {
      const isWritten = inode.kind === 'file' && !start.get(path)?.content.equals(inode.content);
      const isRewritten = inode.kind === 'file' && inode.mtimeMs !== start.get(path)?.mtimeMs;
      return [path, isWritten || isRewritten ? { ...inode, content: FileContent.EMPTY } : inode];
    }),
  );
}
