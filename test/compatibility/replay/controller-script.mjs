/**
 * What each release does with a cluster of six nodes in three racks, of which one is down at times. Placement is computed in `apply`, so it
 * differs from level to level.
 */
const SIX = [1, 2, 3, 4, 5, 6];
const COMPRESSION = 'kafka.compression.type';

/** Nodes 1 and 4 share a host, and rack "c" has only node 3. */
function nodeOf(id) {
  const rack = { 1: 'a', 2: 'b', 3: 'c', 4: 'a', 5: 'b', 6: 'a' }[id] ?? 'b';
  return { id, directory: `${id}`.padStart(32, 'd'), host: `host-${id === 4 ? 1 : id}`, port: 7000 + id, rack };
}

export function controllerScript(log) {
  const { level } = log;
  let topics = 0;
  const create = (name, more) => {
    const topicId = `${level * 100 + ++topics}`.padStart(32, '0');
    const command = {
      type: 'create-topic',
      name: `${name}-${level}`,
      topicId,
      partitions: 6,
      replicas: 3,
      settings: {},
    };
    log.submit({ ...command, nodes: { all: SIX, up: SIX }, ...more });
    return topicId;
  };
  const place = (topicId, ids) => {
    const replicas = ids.map((id) => [id, nodeOf(id).directory]);
    log.submit({ type: 'place-replicas', topicId, partition: 0, term: 2, offset: 10, replicas });
  };
  const register = (id) => log.submit({ type: 'register-node', node: nodeOf(id) });
  const add = (id) => log.submit({ type: 'add-node', node: id, host: nodeOf(id).host, port: nodeOf(id).port });

  if (level === 3) for (const id of SIX) register(id);
  if (level >= 5) log.submit({ type: `begin-level-${level}`, ...(level === 7 && { identity: 'the identity' }) });
  log.pin('the level has begun');

  const plain = create('plain');
  create('pairs', { replicas: 2, partitions: 9 });
  create('rack-down', { nodes: { all: SIX, up: [1, 2, 4, 5, 6] } });
  create('wide', { replicas: 5, partitions: 3 });
  if (level >= 10) create('unlinked', { nodes: { all: SIX, up: SIX, unlinked: [[2, 3]] } });
  log.submit({ type: 'add-partitions', topicId: plain, partitions: 8, nodes: { all: SIX, up: [1, 2, 3, 4, 6] } });
  log.pin('placement');

  // One node is added before it registers, and one afterwards. A third takes a replica, and gives it up again.
  const [added, early, emptied] = [1, 2, 3].map((n) => level * 10 + n);
  add(added);
  register(added);
  register(early);
  add(early);
  register(emptied);
  place(create('moved', { partitions: 1, nodes: { all: [1, 2, emptied], up: [1, 2, emptied] } }), [1, 2, 3]);
  log.pin('new nodes');
  if (level >= 7) log.submit({ type: 'end-share', node: added });
  log.pin('a drain');
  const grown = [...SIX, early];
  create('grown', { partitions: 9, nodes: { all: grown, up: grown } });
  if (level >= 4) {
    const from = log.machine.topicOf(plain).partitions[0].map(([id]) => id);
    log.submit({ type: 'reassign', topicId: plain, partition: 0, from, to: [1, 4, 6] });
    create('compressed', { partitions: 1, properties: { [COMPRESSION]: 'gzip' } });
    log.submit({ type: 'alter-topic', topicId: plain, settings: {}, properties: { [COMPRESSION]: 'lz4' } });
  }
}
