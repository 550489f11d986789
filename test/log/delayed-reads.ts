// A store on the native disk with a hook that runs before each file read.
import { bootId } from '../../src/disk/boot-id.js';
import type { Disk } from '../../src/disk/disk.js';
import { openDisk } from '../../src/disk/native-disk.js';
import { systemEnvironment } from '../../src/system/environment.js';
import type { StoreOptions } from '../../src/log/options.js';
import { Store } from '../../src/store/partition-store.js';

/** @param before called before a file is read; the read waits for it */
export async function openDelayed(
  path: string,
  options: Partial<StoreOptions>,
  before: (file: string) => Promise<void>,
): Promise<Store> {
  const disk = new Proxy(await openDisk(path), {
    get(target, name: keyof Disk) {
      const method = target[name];
      if (typeof method !== 'function') return method;
      if (name !== 'readFile') return (method as () => unknown).bind(target);
      return async (file: string, ...range: [number?, number?]) => {
        await before(file);
        return target.readFile(file, ...range);
      };
    },
  });
  return Store.open({ disk, path, bootId: bootId(path), environment: systemEnvironment }, options);
}
