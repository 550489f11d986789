package main

import "github.com/tidwall/buntdb"

var db *buntdb.DB
var errNotFound = buntdb.ErrNotFound

func open(data string) (err error) {
	if db, err = buntdb.Open(data + "/db"); err != nil {
		return err
	}
	return db.SetConfig(buntdb.Config{SyncPolicy: buntdb.Always, AutoShrinkDisabled: true})
}

func get(key string) (value string, err error) {
	err = db.View(func(tx *buntdb.Tx) error {
		value, err = tx.Get(key)
		return err
	})
	return value, err
}

func put(key, value string) error {
	return db.Update(func(tx *buntdb.Tx) error {
		_, _, err := tx.Set(key, value, nil)
		return err
	})
}
