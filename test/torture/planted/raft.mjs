// A small replicated log that follows Raft, unless its setting names one of bugs.mjs. Its clients are those of broker.mjs.
// One file holds checksummed lines: the term and vote, or an entry, which replaces all entries from its index on.
import { createRequire } from 'node:module';
import { connect, createServer } from 'node:net';
import { crc32 } from 'node:zlib';

const fs = createRequire(import.meta.url)('node:fs');
const [bug, me, nodes] = JSON.parse(process.argv[2]);
const checksum = (text) => crc32(text).toString(16).padStart(8, '0');
const HEARTBEAT_MS = 80;
const ELECTION_MS = 800;
const RESEND_MS = 700;
const BATCH_ENTRIES = 500;
const majority = (nodes.length >> 1) + 1;
const peers = nodes.filter(({ id }) => id !== me.id);

const log = [{ term: 0 }];
let [term, vote, leader, votes, commit, durable, timer] = [0, 0, 0, undefined, 0, 0, undefined];
/** The replies that await a commit, by index, and those that await the leader, by request. */
const [proposed, forwarded] = [new Map(), new Map()];
let requests = 0;

const earlier = bug === 'trusts-page-cache' ? fs.readdirSync(me.data).sort() : [];
const fd = fs.openSync(`${me.data}/log${'+'.repeat(earlier.length)}`, 'a+');
const unsynced = [];
let [isDirty, isSyncing] = [false, false];
/** The highest index that an fsync has ever covered. A correct node cannot use it, since entries can be replaced. */
let highestSynced = 0;
/** The entries that this process has proposed, by index. A correct node cannot use them, for the same reason. */
const ownEntries = new Map();
/** Whether this process has received a full batch, which stands for a snapshot that replaces its log. */
let hasSnapshot = false;

/** Replaces a small file beside the log. The new value is durable only after an fsync of the directory. */
function save(name, value) {
  fs.writeFileSync(`${me.data}/temporary`, JSON.stringify(value), { flush: true });
  fs.renameSync(`${me.data}/temporary`, `${me.data}/${name}`);
}

function load(name, fallback) {
  const file = `${me.data}/${name}`;
  return fs.existsSync(file) ? JSON.parse(fs.readFileSync(file, 'latin1')) : fallback;
}

function syncDirectory() {
  const directory = fs.openSync(me.data);
  fs.fsyncSync(directory);
  fs.closeSync(directory);
}

/** Applies the lines of a file up to its torn tail. @returns their size */
function replay(file) {
  let [size, known] = [0, 0];
  for (const line of fs.readFileSync(file, 'latin1').split('\n').slice(0, -1)) {
    if (checksum(line.slice(8)) !== line.slice(0, 8)) {
      if (line.includes('\0') || bug === 'truncates-at-damage' || bug === 'appends-after-tear') break;
      throw new Error(`the log is damaged at ${size}`);
    }
    const record = JSON.parse(line.slice(8));
    if (record.entry) log.splice(record.index, Infinity, record.entry);
    else ({ term, vote } = record);
    known = Math.max(known, record.commit ?? 0);
    size += line.length + 1;
  }
  if (bug === 'truncates-to-commit') log.splice(known + 1);
  return size;
}

function recover() {
  for (const name of earlier) replay(`${me.data}/${name}`);
  const size = replay(fd);
  if (bug === 'wipes-torn-log' && size < fs.fstatSync(fd).size) {
    log.splice(1);
    fs.ftruncateSync(fd, 0);
    storeVote();
  } else if (bug !== 'appends-after-tear') fs.ftruncateSync(fd, size);
  if (bug === 'forgets-vote') [term, vote] = [log.at(-1).term, 0];
  if (bug === 'term-rename-not-synced') [term, vote] = load('term', [0, 0]);
  if (bug === 'commit-saved-before-entries') commit = Math.min(load('commit', 0), log.length - 1);
  fs.fsyncSync(fd);
  syncDirectory();
  highestSynced = log.length - 1;
}

function write(record) {
  const text = JSON.stringify(record);
  fs.writeFileSync(fd, `${checksum(text)}${text}\n`);
  isDirty = true;
}

function storeVote() {
  if (bug === 'term-rename-not-synced') save('term', [term, vote]);
  else write({ term, vote });
}

function store(index, entry) {
  log.splice(index, Infinity, entry);
  write({ index, entry, commit });
}

/** Calls back once everything written so far is durable, unless the term has changed by then. */
function whenDurable(then) {
  const asked = term;
  unsynced.push(() => term === asked && then());
  if (!isSyncing) void sync();
}

async function sync() {
  isSyncing = true;
  while (unsynced.length > 0) {
    const [due, wasDirty] = [unsynced.splice(0), isDirty];
    const last = log.length - 1;
    isDirty = false;
    if (wasDirty && (await new Promise((resolve) => fs.fdatasync(fd, resolve)))) process.exit(1);
    highestSynced = Math.max(highestSynced, last);
    for (const then of due) then();
  }
  isSyncing = false;
}

function send(peer, type, fields) {
  if (peer.socket?.destroyed !== false) {
    peer.socket = connect({ host: peer.host, port: peer.peerPort, noDelay: true }).resume();
    peer.socket.on('error', () => Object.assign(peer, { isGone: true }));
  }
  peer.socket.write(`${JSON.stringify({ type, from: me.id, term, ...fields })}\n`);
}

function enter(newTerm, newVote) {
  [term, vote, leader, votes] = [newTerm, newVote, 0, undefined];
  storeVote();
  for (const replies of bug === 'acks-replaced-entry' ? [forwarded] : [forwarded, proposed]) {
    for (const reply of replies.values()) reply({ error: 'the leader has changed' });
    replies.clear();
  }
}

function awaitLeader(ms = ELECTION_MS) {
  clearTimeout(timer);
  timer = setTimeout(campaign, ms * (1 + Math.random()));
}

function campaign() {
  awaitLeader();
  if (leader === me.id) return;
  enter(term + 1, me.id);
  votes = new Set([me.id]);
  whenDurable(() => peers.map((peer) => send(peer, 'elect', { length: log.length, lastTerm: log.at(-1).term })));
}

function propose(value, reply) {
  const index = log.length;
  store(index, { term, value });
  if (bug === 'replicates-cut-tail') ownEntries.set(index, log[index]);
  if (reply) proposed.set(index, reply);
  if (bug === 'acks-after-timeout') setTimeout(() => leader === me.id && commitTo(index), 1500);
  for (const peer of peers) if (peer.next === index) replicate(peer);
  whenDurable(() => {
    durable = index;
    advance();
  });
}

function replicate(peer) {
  const entries = log
    .slice(peer.next, peer.next + BATCH_ENTRIES)
    .map((entry, i) => ownEntries.get(peer.next + i) ?? entry);
  send(peer, 'append', { index: peer.next, previous: log[peer.next - 1].term, entries, commit, probe: peer.probe });
  peer.next += entries.length;
}

function advance() {
  const own = bug === 'leader-counts-unsynced' ? log.length - 1 : durable;
  const isAlone = bug === 'leader-commits-alone' || (bug === 'quorum-shrinks' && peers.every(({ isGone }) => isGone));
  const index = isAlone ? own : [own, ...peers.map(({ match }) => match)].sort((a, b) => b - a)[majority - 1];
  if (log[index]?.term === term || bug === 'commits-old-terms') commitTo(index);
}

function commitTo(index) {
  while (commit < index) {
    proposed.get(++commit)?.({ result: commit });
    proposed.delete(commit);
  }
}

const handlers = {
  elect(peer, { length, lastTerm }) {
    const ownTerm = bug === 'votes-blind-after-snapshot' && hasSnapshot ? 0 : log.at(-1).term;
    const lead = (bug === 'elects-longest-log' ? 0 : lastTerm - ownTerm) || length - log.length;
    if ((lead < 0 && bug !== 'elects-stale-node') || vote !== 0) return;
    vote = peer.id;
    storeVote();
    awaitLeader();
    whenDurable(() => send(peer, 'vote'));
  },
  vote(peer) {
    if (leader !== 0 || votes?.add(peer.id).size !== majority) return;
    [leader, durable] = [me.id, 0];
    for (const one of peers) Object.assign(one, { next: log.length, match: 0, probe: 0 });
    if (bug === 'commits-old-terms') durable = log.length - 1;
    else propose();
  },
  append(peer, { index, previous, entries, commit: committed, probe }) {
    leader = peer.id;
    awaitLeader();
    const isTrusted = (at) =>
      bug === 'keeps-conflicting-tail' || (bug === 'commit-saved-before-entries' && at <= commit);
    const has = (at, wanted) => at < log.length && (log[at].term === wanted || isTrusted(at));
    if (!has(index - 1, previous)) {
      const next = index > log.length ? log.length : log.findIndex((entry) => entry.term === log[index - 1].term);
      return send(peer, 'refused', { next, probe });
    }
    for (const [i, entry] of entries.entries()) if (!has(index + i, entry.term)) store(index + i, entry);
    hasSnapshot ||= entries.length === BATCH_ENTRIES;
    if (bug === 'catch-up-not-synced' && entries.length > 100) isDirty = false;
    const match = index + entries.length - 1;
    if (bug === 'commit-saved-before-entries' && Math.min(committed, match) > commit) {
      save('commit', Math.min(committed, match));
      syncDirectory();
    }
    commitTo(Math.min(committed, match));
    if (bug === 'synced-index-survives-truncation' && match <= highestSynced) return send(peer, 'stored', { match });
    if (bug === 'heartbeat-acks-unsynced' && entries.length === 0) return send(peer, 'stored', { match });
    if (bug === 'follower-acks-before-fsync') send(peer, 'stored', { match });
    whenDurable(() => send(peer, 'stored', { match }));
  },
  stored(peer, { match }) {
    if (leader !== me.id) return;
    peer.match = Math.max(peer.match, match);
    advance();
  },
  refused(peer, { next, probe }) {
    if (leader === me.id && probe === peer.probe) replicate(Object.assign(peer, { next, probe: probe + 1 }));
  },
  forward(peer, { request, value }) {
    if (leader === me.id) propose(value, (answer) => send(peer, 'answer', { request, answer }));
  },
  answer(_, { request, answer }) {
    forwarded.get(request)?.(answer);
    forwarded.delete(request);
  },
  outdated() {},
};

function onPeer(message) {
  const peer = peers.find(({ id }) => id === message.from);
  peer.isGone = false;
  if (message.term > term) enter(message.term, 0);

  const isObeyed = bug === 'obeys-old-leader' && message.type === 'append' && leader !== me.id;
  const isTermIgnored =
    (bug === 'counts-stale-votes' && message.type === 'vote') ||
    (bug === 'takes-stale-answer' && message.type === 'answer');
  if (message.term === term || isObeyed || isTermIgnored) handlers[message.type](peer, message);
  else send(peer, 'outdated');
}

function nextRequest() {
  if (bug === 'takes-stale-answer') {
    requests = 0;
    while (forwarded.has(`${process.pid}-${requests}`)) requests++;
  }
  return `${process.pid}-${requests++}`;
}

function forwardToLeader(value, reply) {
  const request = nextRequest();
  const peer = peers.find(({ id }) => id === leader);
  const ask = () => send(peer, 'forward', { request, value });
  forwarded.set(request, reply);
  ask();
  if (bug === 'resends-forward') setTimeout(() => forwarded.has(request) && ask(), RESEND_MS);
}

function onClient([id, name, argument], socket) {
  const reply = (answer) => socket.write(`${JSON.stringify({ id, ...answer })}\n`);
  if (name === 'read') {
    const end = bug === 'reads-uncommitted' ? log.length : commit + 1;
    const records = log
      .slice(argument, Math.min(end, argument + 500))
      .map(({ value }, i) => ({ offset: argument + i, value }));
    reply({ result: records.filter(({ value }) => value) });
  } else if (leader === me.id) propose(argument, reply);
  else if (leader === 0) reply({ error: 'no leader' });
  else forwardToLeader(argument, reply);
}

function listen(port, onMessage) {
  createServer({ noDelay: true }, (socket) => {
    let rest = '';
    socket.on('error', () => {});
    socket.on('data', (bytes) => {
      const lines = (rest + bytes).split('\n');
      rest = lines.pop();
      for (const line of lines) onMessage(JSON.parse(line), socket);
    });
  }).listen(port, me.host);
}

process.on('SIGTERM', () => {
  if (bug === 'stop-drops-uncommitted' && commit > 0) store(commit, log[commit]);
  process.exit(0);
});

recover();
listen(me.peerPort, onPeer);
listen(me.port, onClient);
awaitLeader(ELECTION_MS / 4);
setInterval(() => {
  if (leader !== me.id) return;
  for (const peer of peers) replicate(peer);
  advance();
}, HEARTBEAT_MS);
