/** Opens stores whose journal files have one small size, so that tests know where the journal rolls. */
import { openStore as open } from '../../src/store/store.js';

export const SMALL_STORE = { journalFileBytes: 2 ** 20 };

export const openStore: typeof open = (path, options) => open(path, { ...SMALL_STORE, ...options });
