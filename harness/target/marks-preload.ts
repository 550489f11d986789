/** Loaded into a user's Node.js program by `--import`, so that a trace has its stacks (call-marks.ts). */
import { fileURLToPath } from 'node:url';
import { markCalls } from './call-marks.js';

markCalls(fileURLToPath(import.meta.url));
