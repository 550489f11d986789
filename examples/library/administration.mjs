import { Admin, createBackup, Node, verifyBackup } from 'varve';

const node = await Node.start({
  nodeId: 1,
  clusterId: 'demo',
  dataDirectory: './administration',
  listen: { host: '127.0.0.1', port: 0 },
  formatIfMissing: true,
});
const brokers = [`127.0.0.1:${node.port}`];

const admin = new Admin({ brokers });
await admin.ensureTopic('orders', { partitions: 3 });
await admin.alterTopic('orders', { retentionMs: 86_400_000 });
const [orders] = await admin.describeTopics(['orders']);
console.log(orders.settings.retentionMs); // prints: 86400000

const directory = `./backup-${Date.now()}`;
await createBackup({ brokers, directory });
const { logs } = await verifyBackup(directory);
console.log(logs.filter(({ topic }) => topic === 'orders').length); // prints: 3
await admin.close();
await node.close();
