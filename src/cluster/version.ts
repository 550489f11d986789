import { VARVE_PACKAGE } from '../system/package-files.js';

/** The version of this package, from its package.json. */
export const VERSION: string = VARVE_PACKAGE?.version ?? 'unknown';
