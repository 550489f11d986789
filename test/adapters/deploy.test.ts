/** Hosts with the adapters of the last release, beside hosts with these. It needs UPGRADE=1, since it builds that release. */
import { beforeAll, describe, expect, test } from 'vitest';
import { Table } from '../../src/table/main.js';
import { eventually, startCluster, until } from '../cluster/harness.js';
import { buildRelease, loadPackage } from '../compatibility/release.mjs';
import { startBroker, startServer } from './applications.js';
import { onRequest } from '../requirements.js';

describe('a deploy', onRequest('UPGRADE'), () => {
  let release: string;
  beforeAll(() => {
    release = buildRelease();
  }, 1_200_000);

  test.each(['/', '/other'])(
    'keeps Socket.IO namespace %s whole, and its clients recover on the new server',
    async (nsp) => {
      const { brokers } = await startCluster(1, { topics: [] });
      const old = await startServer({ brokers }, loadPackage(release, 'varve/socket.io'));
      const away = await (await old.join({}, nsp)).drop();
      const onOld = await old.join({}, nsp);
      old.server.of(nsp).emit('m', 'before');
      await until('it has arrived', () => onOld.got.length === 1);
      const fresh = await startServer({ brokers });
      await Promise.all([old.knows(2, nsp), fresh.knows(2, nsp)]);
      const onFresh = await fresh.join({}, nsp);
      const ids = [onOld.socket.id, onFresh.socket.id].sort();
      fresh.server.of(nsp).to('nobody').emit('m', '\ud83c');
      fresh.server.of(nsp).to('nobody').emit('m', Buffer.alloc(2_000_000));
      for (const [name, { server }] of Object.entries({ fresh, old })) {
        server.of(nsp).emit('m', name);
        expect((await server.of(nsp).fetchSockets()).map(({ id }) => id).sort()).toEqual(ids);
        expect((await server.of(nsp).timeout(60_000).emitWithAck('who')).sort()).toEqual(ids);
      }
      const all = ['before', 'fresh', 'old'];
      await eventually(() => expect([onOld.got, onFresh.got]).toEqual([all, all.slice(1)]));
      expect((await fresh.join(away, nsp)).got).toEqual(all);
      expect(old.errors).toEqual([]);
      await old.server.close();
      fresh.server.of(nsp).emit('m', 'after');
      expect((await fresh.join(onOld.ticket(), nsp)).got).toEqual(['after']);
      expect(fresh.errors).toEqual([]);
    },
  );

  test("lets each Aedes broker deliver and clear the other's messages", async () => {
    const { brokers } = await startCluster(1, { topics: [] });
    const old = await startBroker({ brokers }, {}, loadPackage(release, 'varve/aedes'));
    for (const id of ['to old', 'to fresh']) await (await old.join(id, { qos: 2 })).leave();
    await old.publish('old', { qos: 2 });
    // The old broker is silent from here on, so the new one has to find it in the topic.
    const fresh = await startBroker({ brokers });
    await fresh.publish(Buffer.alloc(2_000_000), { topic: 'nobody' });
    await fresh.publish('fresh', { qos: 2 });
    const clients = [await old.join('to old'), await fresh.join('to fresh')];
    for (const { got } of clients) await eventually(() => expect(got()).toEqual(['old', 'fresh']));
    await Promise.all([old.publish('live'), fresh.publish('live')]);
    await using table = new Table({ brokers, name: 'aedes-state' });
    await eventually(async () => expect(await table.keys({ gte: 'm', lt: 'r' }).all()).toEqual([]));
    for (const { got } of clients) expect(got()).toEqual(['old', 'fresh', 'live', 'live']);
    expect([...old.errors, ...fresh.errors]).toEqual([]);
  });

  test('lets an old Aedes broker publish the will of a new one that had a fixed id', async () => {
    const { brokers } = await startCluster(1, { topics: [] });
    const old = await startBroker({ brokers }, {}, loadPackage(release, 'varve/aedes'));
    const clients = [
      await old.join('on old', { qos: 0 }),
      await (await startBroker({ brokers })).join('on new', { qos: 0 }),
    ];
    const dead = await startBroker({ brokers }, { id: 'fixed' });
    await dead.publish('alive');
    await dead.persistence.putWill({ id: 'c' }, { topic: 't', qos: 0, payload: Buffer.from('will') });
    await dead.close();
    for await (const will of old.persistence.streamWill({})) await old.publish(will.payload, will);
    for (const { got } of clients) await eventually(() => expect(got()).toEqual(['alive', 'will']));
  });
});
