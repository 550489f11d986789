package main

import (
	"github.com/syndtr/goleveldb/leveldb"
	"github.com/syndtr/goleveldb/leveldb/opt"
)

var db *leveldb.DB
var errNotFound = leveldb.ErrNotFound

func open(data string) (err error) {
	db, err = leveldb.OpenFile(data, &opt.Options{WriteBuffer: 64 * opt.KiB})
	return err
}

func get(key string) (string, error) {
	value, err := db.Get([]byte(key), nil)
	return string(value), err
}

func put(key, value string) error {
	return db.Put([]byte(key), []byte(value), &opt.WriteOptions{Sync: true})
}
