/** Module hooks that make the programs and the adapters load other versions of the hosts. */
const HOSTS = new Set(['aedes', 'mqemitter', 'socket.io', 'socket.io-adapter']);
let parentURL;

export function initialize(url) {
  parentURL = url;
}

export function resolve(specifier, context, next) {
  const isOurs = HOSTS.has(specifier) && !context.parentURL.includes('/node_modules/');
  return next(specifier, isOurs ? { ...context, parentURL } : context);
}
