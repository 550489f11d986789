/**
 * Serves the web console's files, which hold no data and need no login. They are read once and cached, and request
 * paths never reach the file system.
 */
import { createHash } from 'node:crypto';
import { readdir, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { MiddlewareHandler } from 'hono';
import { getMimeType } from 'hono/utils/mime';
import { VARVE_PACKAGE } from '../system/package-files.js';
import { HttpError } from './api/failures.js';

/** The folder of the console's files, which has no subfolders. Undefined in a bundle that was deployed without the package. */
const consoleFolder = VARVE_PACKAGE && join(VARVE_PACKAGE.root, 'dist', 'console');
/** Paths that are not console views. Every other path is served the console's page. */
const NOT_A_VIEW = /^\/(?:v1|api|metrics)(?:\/|$)/;

interface StaticFile {
  readonly body: Uint8Array<ArrayBuffer>;
  readonly headers: Readonly<Record<'content-type' | 'etag' | 'cache-control', string>>;
}

export function staticFiles(folder = consoleFolder): MiddlewareHandler {
  let files: Promise<Map<string, StaticFile>> | undefined;
  return async (c, next) => {
    const { method, path } = c.req;
    if ((method !== 'GET' && method !== 'HEAD') || NOT_A_VIEW.test(path)) return next();
    files ??= readAll(folder).catch(() => {
      files = undefined;
      return new Map();
    });
    const all = await files;
    const isView = path === '/' || c.req.header('accept')?.includes('text/html');
    const file = all.get(path) ?? (isView ? all.get('/index.html') : undefined);
    if (file === undefined) {
      const message = isView ? 'this build has no web console: run "npm run build"' : `there is no file ${path}`;
      throw new HttpError(404, 'NOT_FOUND', message);
    }
    if (c.req.header('if-none-match') === file.headers.etag) return c.body(null, 304, file.headers);
    return c.body(file.body, 200, file.headers);
  };
}

/** @returns the files, keyed by path */
async function readAll(folder: string | undefined): Promise<Map<string, StaticFile>> {
  const files = new Map<string, StaticFile>();
  for (const entry of folder === undefined ? [] : await readdir(folder, { withFileTypes: true })) {
    const type = getMimeType(entry.name);
    if (!entry.isFile() || type === undefined) continue;
    const body = new Uint8Array(await readFile(join(folder!, entry.name)));
    const etag = `"${createHash('sha256').update(body).digest('base64url')}"`;
    files.set(`/${entry.name}`, { body, headers: { 'content-type': type, etag, 'cache-control': 'no-cache' } });
  }
  return files;
}
