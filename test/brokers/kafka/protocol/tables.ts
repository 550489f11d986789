import * as admin from '../../../../src/brokers/kafka/protocol/apis/admin.js';
import * as cluster from '../../../../src/brokers/kafka/protocol/apis/cluster.js';
import * as data from '../../../../src/brokers/kafka/protocol/apis/data.js';
import * as groups from '../../../../src/brokers/kafka/protocol/apis/groups.js';
import * as security from '../../../../src/brokers/kafka/protocol/apis/security.js';
import * as share from '../../../../src/brokers/kafka/protocol/apis/share.js';
import * as transactions from '../../../../src/brokers/kafka/protocol/apis/transactions.js';
import type { Api } from '../../../../src/brokers/kafka/protocol/schema.js';

export const APIS = [admin, cluster, data, groups, security, share, transactions]
  .flatMap((file) => Object.values(file))
  .filter((table) => 'key' in table) as Api[];
