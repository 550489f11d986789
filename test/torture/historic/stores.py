# Serves a Python store of bugs.mjs on standard input and output.
import json, os, sys
library, data, setting = sys.argv[1:]
sys.path.insert(0, 'packages')

class Files:
    methods = []
    def get(self, key):
        return open(f'{data}/{key}').read() if os.path.exists(f'{data}/{key}') else None
    def write(self, changes):
        from atomicwrites import atomic_write
        with atomic_write(f"{data}/{changes[0]['key']}", overwrite=True) as file: file.write(changes[0]['value'])
    def close(self): pass

class Sql:
    methods = ['del', 'batch']
    def __init__(self):
        if library == 'duckdb':
            import duckdb
            self.db, self.checkpoint = duckdb.connect(f'{data}/db', config={'threads': 1}), 'CHECKPOINT'
        else:
            import turso
            self.db, self.checkpoint = turso.connect(f'{data}/db', isolation_level=None), 'PRAGMA wal_checkpoint(TRUNCATE)'
            # The default is FULL. Version 0.4.3 takes that word for OFF.
            if setting != 'default': self.run(f'PRAGMA synchronous = {setting}')
        self.run('CREATE TABLE IF NOT EXISTS kv (k TEXT, v TEXT)')
        self.commits = 0
    def run(self, sql, *values): return self.db.execute(sql, values).fetchall()
    def get(self, key):
        return ''.join(value for value, in self.run('SELECT v FROM kv WHERE k = ?', key)) or None
    def write(self, changes):
        self.run('BEGIN')
        for change in changes:
            self.run('DELETE FROM kv WHERE k = ?', change['key'])
            if change['type'] == 'put': self.run('INSERT INTO kv VALUES (?, ?)', change['key'], change['value'])
        self.run('COMMIT')
        self.commits += 1
        if self.commits % 15 == 0: self.run(self.checkpoint)
    def close(self): self.db.close()

store = Files() if library == 'atomicwrites' else Sql()
print(json.dumps(store.methods))
for request in map(json.loads, sys.stdin):
    try:
        reply = {'value': store.get(request['key']) if request['type'] == 'get' else store.write(request.get('changes', [request]))}
    except Exception as error:
        reply = {'error': str(error)}
    print(json.dumps({'id': request['id'], **reply}))
store.close()
