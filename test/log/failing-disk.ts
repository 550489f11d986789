/** The native disk with faults on demand: any call of the disk interface can be made to fail. */

import type { Disk, JournalOptions, NewFile } from '../../src/disk/disk.js';
import { bootId } from '../../src/disk/boot-id.js';
import { openDisk } from '../../src/disk/native-disk.js';
import { systemEnvironment } from '../../src/system/environment.js';
import { VarveError } from '../../src/errors/errors.js';
import type { StoreOptions } from '../../src/log/options.js';
import { Store } from '../../src/store/partition-store.js';
import { SMALL_STORE } from '../store/small-store.js';

/** Formats a call's first argument, which is a path, a list of paths, or a list of files. */
export function pathText(argument: unknown): string {
  if (!Array.isArray(argument)) return String(argument);
  return argument.map((each: string | NewFile) => (typeof each === 'string' ? each : each.path)).join();
}

export class Faults {
  /** Calls of these methods whose first argument contains the text fail with the code. */
  readonly calls: { readonly method: keyof Disk; readonly path: string; readonly code: 'DISK_FULL' | 'DISK_FAILED' }[] =
    [];
  /** Called before every disk call. One that returns a promise waits for this one's. */
  onCall: (method: string, path: unknown) => unknown = () => {};
  /** Fails the journal as a failed sync would. */
  failJournal: (message: string) => void = () => {
    throw new Error('no journal was opened');
  };

  fail(method: keyof Disk, path: string, code: 'DISK_FULL' | 'DISK_FAILED'): void {
    this.calls.push({ method, path, code });
  }

  heal(): void {
    this.calls.length = 0;
  }

  /** @throws VarveError when the call is to fail */
  check(method: string, path: unknown): unknown {
    const held = this.onCall(method, path);
    const fault = this.calls.find((call) => call.method === method && pathText(path).includes(call.path));
    if (fault !== undefined) throw new VarveError(fault.code, `${method} of ${pathText(path)}: made to fail`);
    return held;
  }
}

export async function openFailing(
  path: string,
  faults: Faults,
  options: Partial<StoreOptions>,
  environment = systemEnvironment,
): Promise<Store> {
  const real = await openDisk(path);
  const disk = new Proxy(real, {
    get(target, name: keyof Disk & string) {
      const method = target[name] as (...values: unknown[]) => unknown;
      if (typeof method !== 'function') return method;
      if (name === 'openJournal') {
        return (given: JournalOptions) => {
          let failed = false;
          faults.failJournal = (message) => {
            failed = true;
            given.onFailure(new VarveError('DISK_FAILED', message));
          };
          const onDurable: JournalOptions['onDurable'] = (...progress) => {
            if (!failed) given.onDurable(...progress);
          };
          return target.openJournal({ ...given, onDurable });
        };
      }
      const isSync = [
        'createSegment',
        'openSegment',
        'readFileSync',
        'stats',
        'dropFile',
        'shrinkFile',
        'allocateFileSync',
        'reclaim',
      ].includes(name);
      return (...values: unknown[]) => {
        if (isSync) {
          faults.check(name, values[0]);
          return method.apply(target, values);
        }
        return (async () => {
          const held = faults.check(name, values[0]);
          if (held instanceof Promise) await held;
          return method.apply(target, values);
        })();
      };
    },
  });
  return Store.open({ disk, path, bootId: bootId(path), environment }, { ...SMALL_STORE, ...options });
}
