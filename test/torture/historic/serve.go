// Serves a Go store of bugs.mjs on standard input and output. It is built together with that store's file.
package main

import (
	"encoding/json"
	"log"
	"os"
	"runtime"
)

func main() {
	// strace counts calls for each thread, so errors hit their sites more often if the requests stay on one.
	runtime.LockOSThread()
	if err := open(os.Args[1]); err != nil {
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
		var err error
		if request.Type == "get" {
			reply["value"], err = get(request.Key)
		} else {
			err = put(request.Key, request.Value)
		}
		if err == errNotFound {
			reply["value"] = nil
		} else if err != nil {
			reply["error"] = err.Error()
		}
		out.Encode(reply)
	}
}
