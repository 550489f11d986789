/**
 * Fetch, versions 4 to 18. Records go to the socket as the views that the log returns.
 *
 *   4   isolation levels      7   fetch sessions      9   leader epochs      11   racks      13   topics by id      16   leader hints
 *
 * A fetch session (KIP-227) belongs to its connection, which has at most one. A client that reconnects is told that its session is
 * gone, and sends a full request.
 */
import { MAX_REQUEST_BYTES } from '../../../listener/request-budget.js';
import { Fetch } from '../protocol/apis/data.js';
import { Errors, KafkaError } from '../protocol/errors.js';
import type { RequestOf, ResponseOf } from '../protocol/schema.js';
import type { Broker, ClientConnection, RequestContext } from '../server/contract.js';
import { divergencesOf, namesEpochs, withDivergences } from './diverging-epochs.js';
import { FetchedPartitions } from './fetched-partitions.js';

/** Special values of a fetch request's `sessionEpoch`. */
const OPEN_SESSION = 0;
const NO_SESSION = -1;
const MAX_EPOCH = 0x7fff_ffff;
const MAX_SESSION_ID = 0x7fff_ffff;
/**
 * The maximum wait of a fetch that is large enough to be charged for memory, so that it does not keep that memory from other requests for
 * long.
 */
const CHARGED_WAIT_MS = 1000;

/** The partitions that a connection is fetching: of its session, or of the one request in progress. */
interface Fetcher {
  partitions: FetchedPartitions | undefined;
  /** The fetch session's id; 0 if there is no session. */
  sessionId: number;
  nextEpoch: number;
}

function newFetcher({ closed }: ClientConnection): Fetcher {
  const fetcher: Fetcher = { partitions: undefined, sessionId: 0, nextEpoch: 0 };
  closed.addEventListener('abort', () => release(fetcher));
  return fetcher;
}

function release(fetcher: Fetcher): void {
  fetcher.partitions?.close();
  fetcher.partitions = undefined;
  fetcher.sessionId = 0;
}

export function serveFetch(broker: Broker): void {
  broker.handle(Fetch, [4, 18], fetch, { quota: 'consume' });
}

async function fetch(request: RequestOf<typeof Fetch>, context: RequestContext): Promise<ResponseOf<typeof Fetch>> {
  if (request.isolationLevel !== 0 && request.isolationLevel !== 1)
    throw new KafkaError('INVALID_REQUEST', `unknown isolation level ${request.isolationLevel}: use 0 or 1`);
  const fetcher = context.connection.state(newFetcher);
  const divergences = namesEpochs(request.topics) ? await divergencesOf(request.topics, context) : undefined;
  if (context.connection.closed.aborted) return {};
  if (divergences?.size) request.maxWaitMs = 0;
  if (context.budget.remainingBytes < MAX_REQUEST_BYTES)
    request.maxWaitMs = Math.min(request.maxWaitMs, CHARGED_WAIT_MS);
  const { sessionEpoch } = request;
  const usesIds = context.version >= 13;
  const isFull = sessionEpoch === OPEN_SESSION || sessionEpoch === NO_SESSION;
  if (isFull) {
    release(fetcher);
    fetcher.partitions = new FetchedPartitions(context, usesIds);
    if (sessionEpoch === OPEN_SESSION)
      fetcher.sessionId = 1 + Math.floor(context.node.environment.random() * MAX_SESSION_ID);
  } else if (fetcher.sessionId === 0 || request.sessionId !== fetcher.sessionId) {
    return { errorCode: Errors.FETCH_SESSION_ID_NOT_FOUND };
  } else if (sessionEpoch !== fetcher.nextEpoch) {
    return { errorCode: Errors.INVALID_FETCH_SESSION_EPOCH };
  } else if (usesIds !== fetcher.partitions!.usesIds) {
    return { errorCode: Errors.FETCH_SESSION_TOPIC_ID_ERROR };
  }
  fetcher.nextEpoch = sessionEpoch === MAX_EPOCH ? 1 : sessionEpoch + 1;
  const partitions = fetcher.partitions!;
  try {
    await partitions.update(request, context);
    const fetched = await partitions.fetch(request, context, isFull);
    if (divergences?.size) fetched.responses = withDivergences(fetched.responses!, divergences);
    if (fetcher.sessionId !== 0 && !partitions.keep()) release(fetcher);
    return { sessionId: fetcher.sessionId, ...fetched };
  } finally {
    if (fetcher.sessionId === 0) release(fetcher);
  }
}
