/** The requests of admin clients for topics, configs, the cluster and replicas. */
import type { Family } from '../server/contract.js';
import { serveAlterConfigs } from './alter-configs.js';
import { serveClientQuotas } from './client-quotas.js';
import { serveCreateTopics } from './create-topics.js';
import { serveDeleteTopics } from './delete-topics.js';
import { serveDescribeCluster } from './describe-cluster.js';
import { serveDescribeConfigs } from './describe-configs.js';
import { serveDescribeQuorum } from './describe-quorum.js';
import { serveReplicas } from './replicas.js';

export const admin: Family = {
  start(broker) {
    serveCreateTopics(broker);
    serveDeleteTopics(broker);
    serveDescribeConfigs(broker);
    serveAlterConfigs(broker);
    serveDescribeCluster(broker);
    serveDescribeQuorum(broker);
    serveReplicas(broker);
    serveClientQuotas(broker);
  },
};
