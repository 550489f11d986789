import json, sqlite3, sys
data, setting = sys.argv[1:]
db = sqlite3.connect(f"{data}/db")
db.executescript(f"""PRAGMA journal_mode = WAL; PRAGMA synchronous = {setting}; PRAGMA wal_autocheckpoint = 50;
                     CREATE TABLE IF NOT EXISTS kv (key PRIMARY KEY, value)""")
print(json.dumps(["del", "batch"]), flush=True)
for request in map(json.loads, sys.stdin):
    reply = {"id": request["id"]}
    try:
        if request["type"] == "get":
            reply["value"], = db.execute("SELECT max(value) FROM kv WHERE key = :key", request).fetchone()
        else:
            with db:
                for change in request.get("changes", [request]):
                    if change["type"] == "put": db.execute("REPLACE INTO kv VALUES (:key, :value)", change)
                    else: db.execute("DELETE FROM kv WHERE key = :key", change)
    except sqlite3.Error as error:
        reply["error"] = str(error)
    print(json.dumps(reply), flush=True)
db.close()
