package shardtest

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/record"
	"klatch/internal/sessiondb"
	"klatch/internal/testkit/fake"
	"klatch/proto"
)

// An emulated transaction takes several round trips, and its intents hold up the other writers of the user's record.
func TestLoginsOfOneUserAllSucceed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		shards := &fake.Shards{Refuse: func(fake.Method, proto.Key) error {
			time.Sleep(5 * roundTrip)
			return nil
		}}
		var nodes [3]node
		var engines [3]*record.Engine
		for i := range nodes {
			engines[i] = startEngine(t, shards, fake.Publisher{Deliver: func(n proto.Notification) {
				from := proto.Sender{Node: engines[i].Node, Incarnation: engines[i].Writer}
				engines[(i+1)%3].Apply(from, n)
				engines[(i+2)%3].Apply(from, n)
			}})
			nodes[i] = startNode(t, shards, sessiondb.Options{Records: engines[i]})
		}
		end := time.Now().Add(2 * sessiondb.SaveTimeout)
		var clients sync.WaitGroup
		for i := range 16 {
			clients.Go(func() {
				for time.Now().Before(end) {
					ctx, cancel := context.WithTimeout(t.Context(), sessiondb.SaveTimeout)
					if _, err := nodes[i%3].Create(ctx, sessiondb.Draft{User: "ann"}); err != nil {
						t.Errorf("client %d: %v", i, err)
					}
					cancel()
				}
			})
		}
		clients.Wait()
		time.Sleep(aftermath)
	})
}
