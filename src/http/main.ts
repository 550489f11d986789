/**
 * The HTTP listener, with the JSON API and the web console: docs/reference/http.md.
 * @module varve/http
 */
export { type HttpListener, listenHttp } from './listener.js';
export type { HttpOptions } from './options.js';
