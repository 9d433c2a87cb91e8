package cluster_test

import (
	"context"
	"fmt"
	"math/rand/v2"

	"klatch/cluster"
	"klatch/proto"
)

// printer is a Handler that prints what it receives.
type printer struct{}

func (printer) Apply(from proto.Sender, item proto.Notification) {
	fmt.Println(from, "says", item.(proto.Invalidate).Key.ID, "has changed")
}
func (printer) RaiseBarrier(reason string) { fmt.Println("revalidate the cache:", reason) }

func ExampleNew() {
	ctx := context.Background()
	node, err := cluster.New(cluster.Options{
		Name:        "node-1",
		Incarnation: 1 + rand.Uint64N(1<<63),
		Keys:        [][]byte{make([]byte, 32)}, // random bytes, the same on every node
	})
	if err != nil {
		fmt.Println(err)
		return
	}
	err = node.Start(cluster.Services{Handler: printer{}})
	if err != nil {
		fmt.Println(err)
		return
	}
	// Publish after the store has committed the change:
	node.Publish(proto.Invalidate{Key: proto.NewKey("shop", proto.KindSession, "basket"), Version: 17})

	for _, m := range node.Members() {
		fmt.Println(m.Name, m.Meta.State, m.Self)
	}
	if err := node.Leave(ctx); err != nil {
		fmt.Println(err)
	}
	// Output: node-1 joining true
}
