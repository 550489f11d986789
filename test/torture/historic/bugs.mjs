// Crash bugs that published stores have had and fixed, each with a version from before and after the fix. `promises` are those that the
// fixed version makes under the setting. `finding` matches the names of the findings that are this bug.
// `message` must match too, where another fault gives findings of the same name.
// The comments also give the causes of the findings that both versions have.
const SURVIVES_KILLS = { flush: 'none' };
const FILE_PER_KEY = { flush: 'none', ordered: false };
const BUNTDB = { language: 'go', library: 'github.com/tidwall/buntdb' };
const TURSO = { language: 'python', library: 'pyturso' };

export const BUGS = {
  // The bug: a new manifest is not synced.
  // loss:creation-N.log: the directory is not synced after a new log is created. Not on ext4.
  // fail-fsync:loss:no-write: the write after a failed fsync reuses its sequence number, and recovery drops it.
  'goleveldb-351': {
    language: 'go',
    library: 'github.com/syndtr/goleveldb',
    buggy: 'v1.0.0',
    fixed: 'v1.0.1-0.20210819022825-2ae1ddf74ef7',
    finding: /^crash-states:\w+:write-MANIFEST-N:after-creation/,
  },
  // The bug: it does not open if its file ends within a record.
  // crash:torn-write-db: nor does it if the last record ends in zeros, and then it says "invalid database".
  // loss:torn-write-db: without checksums, it serves a value with a page of zeros. Not on ext4.
  // fail-fsync:loss and fail-fsync:crash: it ignores the result of fsync.
  'buntdb-71': {
    ...BUNTDB,
    buggy: 'v1.2.0',
    fixed: 'v1.2.3',
    finding: /^crash-states:crash:torn-write-db:/,
    message: /unexpected EOF/,
  },
  // The bug: it appends after a short write.
  'buntdb-72': { ...BUNTDB, buggy: 'v1.2.0', fixed: 'v1.2.3', finding: /^fail-write:\w+:no-write:write-db:/ },
  // The bug: the log is truncated before the database is synced.
  // loss:write-db:after-creation-db: a new database's first page is not synced before the first commit.
  // fail-fsync:loss and fail-fsync:crash: the same, and it carries on after a checkpoint's fsync has failed.
  'turso-4652': {
    ...TURSO,
    buggy: '0.4.3',
    fixed: '0.5.0',
    finding: /^crash-states:\w+:write-db:after-fsync-db$/,
  },
  // The bug: a checkpoint does not sync the log first.
  'turso-8101': {
    ...TURSO,
    buggy: '0.7.0',
    fixed: '0.8.4',
    setting: 'NORMAL',
    promises: SURVIVES_KILLS,
    finding: /^crash-states:\w+:(torn-write-db\+|torn-)?write-db-wal:/,
  },
  // The bug: recovery appends after a torn record.
  // 1.2.0 has six findings of unknown causes.
  'duckdb-14785': {
    language: 'python',
    library: 'duckdb',
    buggy: '1.1.3',
    fixed: '1.2.0',
    finding: /^crash-states:\w+:no-write:write-db.wal:/,
  },
  // The bug: the directory is not synced.
  atomicwrites: {
    language: 'python',
    library: 'atomicwrites',
    buggy: '0.1.9',
    fixed: '1.4.1',
    finding: /^crash-states:loss:rename-keyN:/,
  },
  // The bug: the file is not synced before the rename.
  // fail-write:loss: it ignores a short write.
  'write-file-atomic': {
    language: 'javascript',
    library: 'write-file-atomic',
    buggy: '1.3.1',
    fixed: '2.3.0',
    finding: /^crash-states:loss:(torn-)?write-keyN.N:/,
    promises: FILE_PER_KEY,
  },
  // The bug: its compaction has no fsync.
  // loss:torn-write-db: it skips a damaged line and keeps later ones. Not on ext4. The check demands a prefix of the appends, which
  // NeDB does not promise.
  nedb: {
    language: 'javascript',
    library: 'nedb',
    buggy: '1.1.3',
    fixed: '1.8.0',
    finding: /^crash-states:\w+:(torn-)?write-db_:/,
    promises: SURVIVES_KILLS,
  },
  // The bug: the file is rewritten in place.
  conf: {
    language: 'javascript',
    library: 'conf',
    buggy: '1.1.2',
    fixed: '1.4.0',
    finding: /^crash-states:loss:no-write:truncation-config.json:/,
    promises: SURVIVES_KILLS,
  },
  // The bug: a key's file is written in place.
  'node-localstorage': {
    language: 'javascript',
    library: 'node-localstorage',
    buggy: '0.6.0',
    fixed: '3.0.5',
    finding: /^crash-states:loss:(no-write|(torn-)?write-keyN)(:|$)/,
    promises: FILE_PER_KEY,
  },
  // The bug: the file is rewritten in place.
  // crash:torn-write-db.json, then crash:torn-write-.db.json.tmp: it never calls fsync, so a power cut can leave a file that does not parse.
  lowdb: {
    language: 'javascript',
    library: 'lowdb',
    buggy: '1.0.0',
    fixed: '3.0.0',
    finding: /^crash-states:\w+:no-write:truncation-db.json:/,
    promises: SURVIVES_KILLS,
  },
};
