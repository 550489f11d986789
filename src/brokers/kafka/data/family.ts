/** The requests that every producer and consumer needs. */
import type { Family } from '../server/contract.js';
import { serveFetch } from './fetch.js';
import { serveMetadata } from './metadata.js';
import { serveOffsets } from './offsets.js';
import { serveProduce } from './produce.js';

export const data: Family = {
  start(broker) {
    serveMetadata(broker);
    serveProduce(broker);
    serveFetch(broker);
    serveOffsets(broker);
  },
};
