// Names what the package loads by computed paths (src/system/package-files.ts), so that file tracers such as @vercel/nft and Next.js
// copy it. Nothing runs this file. bundle.mjs refers to it as "#traced-files", which package.json hides from bundlers by their
// condition "module": they would follow it into native code, and fail.
const { existsSync, readdirSync } = require('node:fs');
const { join } = require('node:path');

readdirSync(join(__dirname, '../prebuilds'));
existsSync(join(__dirname, '../build/Release/varve.node'));
require('@toondepauw/node-zstd');
require('lz4-napi');
require('snappy');
require('yaml');
