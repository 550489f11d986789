// `npm run check`. The files of this folder that it loads import only Node's own modules, since CI starts them in a fresh clone.
import { check } from './command-line.mjs';
import { ROOT, ROWS } from './table.mjs';

process.exitCode = await check(ROOT, ROWS, process.argv.slice(2));
