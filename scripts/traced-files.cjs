// Names the files that the package loads by computed paths (src/system/package-files.ts), so that file tracers such as @vercel/nft and
// Next.js copy them. Nothing runs this file. The bundle (bundle.mjs) refers to it as "#traced-files". Bundlers would follow that import
// into native code and fail, so package.json maps it elsewhere under the condition "module", which bundlers use.
const { existsSync, readdirSync } = require('node:fs');
const { join } = require('node:path');

readdirSync(join(__dirname, '../prebuilds'));
existsSync(join(__dirname, '../build/Release/varve.node'));
require('@toondepauw/node-zstd');
require('lz4-napi');
require('snappy');
require('yaml');
