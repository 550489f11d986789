/** Opens stores with small journal files. The default fills 64 MiB with zeros, which takes longer than most tests. */
import { openStore as open } from '../../src/store/store.js';

export const SMALL_STORE = { journalFileBytes: 2 ** 20 };

export const openStore: typeof open = (path, options) => open(path, { ...SMALL_STORE, ...options });
