package cbnode_test

import (
	"testing"
	"time"

	"github.com/couchbase/gocb/v2"

	"klatch/test/couchbase/cbnode"
)

// BenchmarkGet measures the node and the client together, which is an upper bound on the driver's throughput.
func BenchmarkGet(b *testing.B) {
	node, err := cbnode.Start(cbnode.Options{})
	if err != nil {
		b.Fatal(err)
	}
	defer node.Close()
	cluster, err := gocb.Connect(node.ConnectionString(), gocb.ClusterOptions{
		Username: "Administrator", Password: "password",
	})
	if err != nil {
		b.Fatal(err)
	}
	defer cluster.Close(nil)
	bucket := cluster.Bucket("default")
	kv := &gocb.WaitUntilReadyOptions{ServiceTypes: []gocb.ServiceType{gocb.ServiceTypeKeyValue}}
	if err := bucket.WaitUntilReady(maxWait, kv); err != nil {
		b.Fatal(err)
	}
	c := bucket.DefaultCollection()
	_, err = c.Insert("k", make([]byte, 1<<10), &gocb.InsertOptions{Transcoder: raw, Timeout: time.Second})
	if err != nil {
		b.Fatal(err)
	}
	b.ReportAllocs()
	b.SetParallelism(16)
	b.RunParallel(func(pb *testing.PB) {
		for pb.Next() {
			if _, err := c.Get("k", &gocb.GetOptions{Transcoder: raw}); err != nil {
				b.Error(err)
				return
			}
		}
	})
}
