/** The identity of clients whose protocol gives them none. */
import type { RemoteClient } from './types.js';

export const ANONYMOUS_CLIENT: RemoteClient = { id: '', connection: 0 };
