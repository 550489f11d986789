/** The project's codec, for the raw requests. */
export * from '../../../../dist/src/brokers/kafka/protocol/apis/admin.js';
export * from '../../../../dist/src/brokers/kafka/protocol/apis/cluster.js';
export * from '../../../../dist/src/brokers/kafka/protocol/apis/data.js';
export * from '../../../../dist/src/brokers/kafka/protocol/apis/groups.js';
export * from '../../../../dist/src/brokers/kafka/protocol/apis/security.js';
export * from '../../../../dist/src/brokers/kafka/protocol/apis/share.js';
export * from '../../../../dist/src/brokers/kafka/protocol/apis/transactions.js';
export { decode, encode } from '../../../../dist/src/brokers/kafka/protocol/codec.js';
export { Errors } from '../../../../dist/src/brokers/kafka/protocol/errors.js';
export { decodeResponse, encodeRequest } from '../../../../dist/src/brokers/kafka/protocol/frames.js';
export { parseFields, ZERO_UUID } from '../../../../dist/src/brokers/kafka/protocol/schema.js';
