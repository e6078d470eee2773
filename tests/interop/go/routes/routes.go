// Reads and saves routes with the calls of Consul's client that the editor of fabio makes.
//
//	routes SERVER               prints the version and the routes
//	routes SERVER VERSION TEXT  saves the routes, and prints whether that succeeded
package main

import (
	"fmt"
	"os"
	"strconv"

	"github.com/hashicorp/consul/api"
)

const key = "fabio/config"

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func main() {
	kv := must(api.NewClient(&api.Config{Address: os.Args[1]})).KV()
	if len(os.Args) == 2 {
		pair, meta, err := kv.Get("/"+key, &api.QueryOptions{RequireConsistent: true})
		if must(pair, err) == nil {
			pair = &api.KVPair{}
		}
		// fabio takes the index of the response as the version, not the ModifyIndex of the key.
		fmt.Printf("%d %s", meta.LastIndex, pair.Value)
		return
	}
	save := func(version uint64) (bool, error) {
		saved, _, err := kv.CAS(&api.KVPair{Key: key, Value: []byte(os.Args[3]), ModifyIndex: version}, nil)
		return saved, err
	}
	// It first tries to create the key, and ignores an error of that.
	created, _ := save(0)
	fmt.Print(created || must(save(must(strconv.ParseUint(os.Args[2], 10, 64)))))
}
