/** The numbers of RocketMQ's remoting protocol, and the error that carries one to a client. */

export const Request = {
  Send: 10,
  Pull: 11,
  QueryByKey: 12,
  QueryOffset: 14,
  UpdateOffset: 15,
  CreateTopic: 17,
  TopicConfigs: 21,
  BrokerConfig: 26,
  BrokerStatus: 28,
  SearchOffset: 29,
  MaxOffset: 30,
  MinOffset: 31,
  EarliestStoreTime: 32,
  ViewMessage: 33,
  Heartbeat: 34,
  Unregister: 35,
  SendBack: 36,
  EndTransaction: 37,
  Members: 38,
  CheckTransaction: 39,
  MembersChanged: 40,
  Lock: 41,
  Unlock: 42,
  CheckSubscription: 46,
  DeleteKey: 102,
  Route: 105,
  ClusterInfo: 106,
  UpdateGroup: 200,
  GroupConfigs: 201,
  TopicStatus: 202,
  ConsumerConnections: 203,
  ProducerConnections: 204,
  TopicList: 206,
  DeleteGroup: 207,
  ConsumerProgress: 208,
  DeleteTopic: 215,
  DeleteRoute: 216,
  ResetClientOffsets: 220,
  ResetOffsets: 222,
  TopicsOfCluster: 224,
  GroupsOfTopic: 300,
  SystemTopics: 304,
  ConsumerStatus: 307,
  ConsumeDirectly: 309,
  SendV2: 310,
  BrokerStatistic: 315,
  SendBatch: 320,
  Reply: 324,
  ReplyV2: 325,
  PushReply: 326,
  BrokerProducers: 328,
  TopicConfig: 351,
  GroupConfig: 352,
  LitePull: 361,
  QueryAssignment: 400,
} as const;

export const Status = {
  Success: 0,
  SystemError: 1,
  NotSupported: 3,
  MessageIllegal: 13,
  ServiceNotAvailable: 14,
  NoPermission: 16,
  TopicNotExist: 17,
  PullNotFound: 19,
  PullRetryImmediately: 20,
  PullOffsetMoved: 21,
  QueryNotFound: 22,
  SubscriptionParseFailed: 23,
  SubscriptionNotExist: 24,
  SubscriptionNotLatest: 25,
  InvalidParameter: 29,
  ConsumerNotOnline: 206,
} as const;

/** An error that answers a request with a status and a remark. The connection stays open. */
export class RemotingError extends Error {
  readonly status: number;

  constructor(status: number, remark: string) {
    super(remark);
    this.status = status;
  }
}

/** Quotes a client's text for the remark of an error response. */
export function quote(text: string): string {
  return JSON.stringify(text.length > 260 ? `${text.slice(0, 260)}…` : text);
}
