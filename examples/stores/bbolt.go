// bbolt as a key-value store on standard input and output. See bbolt.mjs.
package main

import (
	"encoding/json"
	"log"
	"os"

	bolt "go.etcd.io/bbolt"
)

func main() {
	db, err := bolt.Open(os.Args[1]+"/db", 0o600, nil)
	if err != nil {
		log.Fatal(err)
	}
	defer db.Close()
	in, out := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
	out.Encode([]string{})
	var request struct {
		ID               int
		Type, Key, Value string
	}
	for in.Decode(&request) == nil {
		reply := map[string]any{"id": request.ID}
		name, key := []byte("kv"), []byte(request.Key)
		if request.Type == "get" {
			err = db.View(func(tx *bolt.Tx) error {
				if bucket := tx.Bucket(name); bucket != nil && bucket.Get(key) != nil {
					reply["value"] = string(bucket.Get(key))
				}
				return nil
			})
		} else {
			err = db.Update(func(tx *bolt.Tx) error {
				bucket, _ := tx.CreateBucketIfNotExists(name)
				return bucket.Put(key, []byte(request.Value))
			})
		}
		if err != nil {
			reply["error"] = err.Error()
		}
		out.Encode(reply)
	}
}
