package cbnode_test

import (
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/couchbase/gocb/v2"

	"klatch/test/couchbase/cbnode"
)

// This example simulates a lost response: the node applies a write but never acknowledges it.
func Example() {
	node, err := cbnode.Start(cbnode.Options{})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer node.Close()
	cluster, err := gocb.Connect(node.ConnectionString(), gocb.ClusterOptions{
		Username: "Administrator", Password: "password",
	})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer cluster.Close(nil)
	bucket := cluster.Bucket("default")
	kv := &gocb.WaitUntilReadyOptions{ServiceTypes: []gocb.ServiceType{gocb.ServiceTypeKeyValue}}
	if err := bucket.WaitUntilReady(10*time.Second, kv); err != nil {
		fmt.Println(err)
		return
	}

	node.SetHook(cbnode.OnWrites(cbnode.Always(cbnode.Action{Fault: cbnode.CloseAfter})))
	_, err = bucket.DefaultCollection().Insert("k", "v", nil)
	fmt.Println(errors.Is(err, io.EOF), node.Documents())
	// Output: true 1
}
