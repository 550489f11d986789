/** `npm run docs:reference`: writes docs/reference/generated. A test fails while those pages are out of date. */
import { mkdirSync, writeFileSync } from 'node:fs';
import { FOLDER, PAGES } from './pages.mjs';

mkdirSync(FOLDER, { recursive: true });
for (const [file, generate] of Object.entries(PAGES)) writeFileSync(new URL(file, FOLDER), await generate());
