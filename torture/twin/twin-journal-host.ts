/** The journal writer's files and clock on the simulated disk: each file call is one event of the scheduler. */
import type { JournalHandle, JournalHost } from '../../src/disk/journal-host.js';
import { VarveError } from '../../src/errors/errors.js';
import type { TwinFile } from './twin-file.js';
import type { TwinProcess } from './twin-process.js';
import { twinWrite } from './twin-write.js';

export function twinJournalHost(process: TwinProcess): JournalHost {
  const { fileSystem, scheduler } = process;
  return {
    health: process.health,
    now: () => scheduler.now(),
    after(ms, task) {
      scheduler.after(ms, () => {
        if (!process.isDead) task();
      });
    },
    wake: (path) => process.call('wake', path, 0, () => {}),
    checkDirectory(path) {
      process.callNow('open', path, 0);
      fileSystem.directory(path, 'open');
    },
    createFile: (path) => process.call('create', path, 0, () => handle(process, path, fileSystem.createFile(path))),
    openFile: (path) => process.call('open', path, 0, () => handle(process, path, fileSystem.file(path, 'open'))),
    rename: (from, to) =>
      process.call('rename', from, 0, () => {
        if (fileSystem.find(to, 'access') !== undefined) {
          throw new VarveError('INVARIANT_BROKEN', `${to} exists already; a journal file is never replaced`);
        }
        fileSystem.rename(from, to);
      }),
    unlink: (path) => process.call('unlink', path, 0, () => fileSystem.unlink(path)),
    syncDirectory: (path) => process.syncDirectory(path, fileSystem.directory(path, 'fsync')),
  };
}

function handle(process: TwinProcess, path: string, file: TwinFile): JournalHandle {
  const { fileSystem } = process;
  return {
    get size() {
      return file.size;
    },
    get isShared() {
      return file.sharedBytes() > 0;
    },
    write: (position, bytes) => twinWrite(process, path, file, position, bytes),
    writeZeros: (from, to) => twinWrite(process, path, file, from, to - from),
    allocate: (bytes) =>
      process.call('allocate', path, bytes - file.size, () => {
        fileSystem.takeRange(file, file.size, bytes);
        file.allocate(bytes);
      }),
    truncate: (bytes) => process.call('truncate', path, 0, () => file.truncate(bytes)),
    sync: () => process.syncFile(path, file),
    close() {},
  };
}
