/**
 * The first frame in each direction, with the sender's identity, cluster and protocol version. Both sides check it, and
 * refuse with an Error frame that gives the reason, so that a misconfigured address is easy to diagnose.
 */
import { VarveError } from '../errors/errors.js';
import { unpackHeader } from './frame.js';
import {
  type DiskVersion,
  type FoundingStamp,
  type HandshakeExtra,
  type HandshakeHeader,
  type HandshakeReplyHeader,
  PROTOCOL_VERSION,
} from './protocol.js';

export type Channel = 'control' | 'data' | 'forward' | 'client';

/** The identity that each side sends in the handshake. */
export interface Identity {
  /** The cluster's id; empty for a client that accepts any cluster. */
  readonly clusterId: string;
  /** The node's id; 0 for clients. */
  readonly nodeId: number;
  /** The data directory's id, in hex; empty for clients. */
  readonly directoryId: string;
  /** An id that is new with every start of a process. */
  readonly incarnation: string;
  /** The feature level that a node announces. Missing for clients and the oldest nodes. */
  readonly featureLevel?: number | undefined;
  /** The highest feature level of a node's build, if the node is held at a lower one. */
  readonly supportedLevel?: number | undefined;
  /** Between nodes: the latest version that the sender has seen of each of the receiver's data directories. */
  readonly seen?: readonly DiskVersion[] | undefined;
  /** Between nodes: the sender's founding, if it knows it. */
  readonly founding?: FoundingStamp | undefined;
}

/** The part of a node's identity that only peers are told, and that is taken anew for each handshake. */
export type Greeting = Pick<Identity, 'seen' | 'founding'>;

export interface Handshake extends Identity {
  readonly kind: 'node' | 'client';
  readonly channel: Channel;
}

export function packHandshake(handshake: Handshake): HandshakeHeader {
  const { kind, clusterId, nodeId, directoryId, incarnation, channel, featureLevel = 0 } = handshake;
  return [
    PROTOCOL_VERSION,
    kind,
    clusterId,
    nodeId,
    directoryId,
    incarnation,
    channel,
    featureLevel,
    ...tail(handshake),
  ];
}

export function packHandshakeReply(identity: Identity): HandshakeReplyHeader {
  const { clusterId, nodeId, directoryId, incarnation, featureLevel = 0 } = identity;
  return [PROTOCOL_VERSION, clusterId, nodeId, directoryId, incarnation, featureLevel, ...tail(identity)];
}

function tail({ seen = [], founding, supportedLevel }: Identity): readonly HandshakeExtra[] {
  return [...seen, founding, supportedLevel].filter((extra) => extra !== undefined);
}

/** @throws VarveError PROTOCOL_ERROR, UNSUPPORTED_VERSION */
export function unpackHandshake(bytes: Buffer): Handshake {
  const header = unpackHeader(bytes);
  checkVersion(header[0]);
  const [, kind, clusterId, nodeId, directoryId, incarnation, channel, featureLevel, ...seen] = header;
  if (
    (kind !== 'node' && kind !== 'client') ||
    (channel !== 'control' && channel !== 'data' && channel !== 'forward' && channel !== 'client') ||
    (kind === 'client') !== (channel === 'client')
  ) {
    throw new VarveError('PROTOCOL_ERROR', 'the handshake has an unknown kind or channel');
  }
  if (kind === 'node' && (directoryId === '' || incarnation === '')) {
    throw new VarveError('PROTOCOL_ERROR', "the node's handshake has no directory or incarnation id");
  }
  return { kind, channel, ...identity(clusterId, nodeId, directoryId, incarnation, featureLevel, seen) };
}

/** @throws VarveError PROTOCOL_ERROR, UNSUPPORTED_VERSION */
export function unpackHandshakeReply(header: unknown[]): Identity {
  checkVersion(header[0]);
  return identity(header[1], header[2], header[3], header[4], header[5], header.slice(6));
}

/** @throws VarveError PROTOCOL_ERROR */
export function unpackDiskVersion(packed: unknown): DiskVersion {
  if (isDiskVersion(packed)) return packed;
  throw new VarveError('PROTOCOL_ERROR', 'a disk version is not a directory id, a run, an incarnation id and an LSN');
}

function isDiskVersion(packed: unknown): packed is DiskVersion {
  if (!Array.isArray(packed) || packed.length !== 4) return false;
  const [directory, run, incarnation, lsn] = packed as unknown[];
  const isId = (id: unknown): boolean => typeof id === 'string' && id.length === 32;
  return isId(directory) && isId(incarnation) && Number.isSafeInteger(run) && Number.isSafeInteger(lsn);
}

function isFoundingStamp(packed: unknown): packed is FoundingStamp {
  if (!Array.isArray(packed) || packed.length < 5 || packed[0] !== 'founding') return false;
  return typeof packed[1] === 'string' && packed.slice(2, 5).every(Number.isSafeInteger);
}

function checkVersion(version: unknown): void {
  if (!Number.isInteger(version)) throw new VarveError('PROTOCOL_ERROR', 'the handshake has no protocol version');
  if (version !== PROTOCOL_VERSION) {
    throw new VarveError(
      'UNSUPPORTED_VERSION',
      `unsupported protocol version ${version}; this side uses version ${PROTOCOL_VERSION}. Upgrade the older side`,
    );
  }
}

function identity(
  clusterId: unknown,
  nodeId: unknown,
  directoryId: unknown,
  incarnation: unknown,
  level: unknown,
  rest: readonly unknown[],
): Identity {
  if (
    typeof clusterId !== 'string' ||
    !Number.isSafeInteger(nodeId) ||
    (nodeId as number) < 0 ||
    typeof directoryId !== 'string' ||
    typeof incarnation !== 'string'
  ) {
    throw new VarveError('PROTOCOL_ERROR', 'the handshake lacks its cluster, node, directory or incarnation id');
  }
  const featureLevel = Number.isSafeInteger(level) && (level as number) > 0 ? (level as number) : undefined;
  // Other fields are ignored, so that a later release can add some.
  const seen = rest.filter(isDiskVersion);
  const founding = rest.find(isFoundingStamp);
  const supportedLevel = rest.find(Number.isSafeInteger) as number | undefined;
  return {
    clusterId,
    nodeId: nodeId as number,
    directoryId,
    incarnation,
    featureLevel,
    ...(supportedLevel !== undefined && { supportedLevel }),
    ...(seen.length > 0 && { seen }),
    ...(founding !== undefined && { founding }),
  };
}
