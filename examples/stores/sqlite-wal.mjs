// SQLite in WAL mode, from Python. The settings are values of PRAGMA synchronous.
export default { settings: { FULL: {}, NORMAL: { flush: 'none' } }, open: ['python3', 'sqlite-wal.py'] };
