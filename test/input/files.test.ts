// File types that have no parser in src/input still use its text decoding.
import { readFileSync, writeFileSync } from 'node:fs';
import { Readable } from 'node:stream';
import { describe, expect, test } from 'vitest';
import { Authority } from '../security/authority.js';
import { readTlsCredentials } from '../../src/rpc/tls-credentials.js';
import { checkHistoryStream } from '../../torture/checker/history-file.js';
import { sharedDirectory } from '../temporary-directory.js';
import { ENCODINGS } from './encodings.js';

const tls = new Authority(sharedDirectory()).client('a');
const pemFiles = Object.values(tls).map((path: string) => [path, readFileSync(path, 'utf8')] as const);
const { cert, key, ca } = readTlsCredentials(tls);
const history = readFileSync(new URL('../torture/checker/histories/aborted-read.jsonl', import.meta.url), 'utf8');

describe.each(ENCODINGS)('%s', (_, encode) => {
  test('PEM files are read, even if indented as in a YAML block', () => {
    for (const [path, text] of pemFiles) writeFileSync(path, encode(text.replaceAll(/^/gm, '  ')));
    expect(readTlsCredentials(tls)).toMatchObject({ cert, key, ca });
  });

  test('a history gets the same verdict as in UTF-8', async () => {
    const check = (bytes: Buffer) => checkHistoryStream(Readable.from([bytes]));
    const verdict = await check(encode(`${history}\n\n`));
    expect(verdict.clean).toBe(false);
    expect(verdict).toEqual(await check(Buffer.from(history)));
  });
});
