/** The HTTP listener's flags, defined like those of a broker. The listener's code is loaded only when it is used. */
import type { BrokerRow } from './brokers/table.js';

export const HTTP_LISTENER: BrokerRow = {
  name: 'http',
  clients: 'the web console and the JSON API',
  settings: [
    ['allowedHosts', 'names', 'host names that it answers to without TLS, besides localhost and the advertised one'],
  ],
  devFlags: [],
  load: async () => {
    const { listenHttp } = await import('../http/main.js');
    const { sharedOptionsOf } = await import('../http/options.js');
    return { machines: {}, check: sharedOptionsOf, listen: listenHttp };
  },
};
