package node

import (
	"context"
	"fmt"
	"testing"
	"time"

	"klatch/internal/config"
	"klatch/internal/keyspace"
	"klatch/internal/keyspace/pubsub"
	"klatch/internal/testkit/netsim"
	"klatch/proto"
)

// unboundServers accepts any listener, and binds none.
type unboundServers struct{ noServers }

func (unboundServers) Check(*config.Config) []error { return nil }

type messageLog chan pubsub.Message

func (l messageLog) Deliver(m pubsub.Message) { l <- m }

func TestKeyspaceEventsCrossNodesWithoutReplication(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		start := func(number int) *Node {
			cfg, err := config.Parse(map[string]string{
				"store.url": "site:", "name": fmt.Sprint("n", number), "http": "", "admin": "", "memory": "256MiB",
				"redis.listen": "127.0.0.1:0", "replication": "off",
			})
			noError(t, err)
			cfg.Transport, err = s.network.Transport(netsim.Addr(number))
			noError(t, err)
			n, err := Start(t.Context(), cfg, unboundServers{}, "test", s.logger)
			noError(t, err)
			t.Cleanup(func() { _ = n.stop(context.Background()) })
			return n
		}
		const channel = "__keyevent@0__:expired"
		ctx, writer := t.Context(), start(1)
		events, _ := keyspace.ParseEvents("Ex")
		noError(t, writer.values.SetEvents(ctx, events))
		subscriber, received := start(2), make(messageLog, 2)
		s.wantStreams(writer, subscriber)
		subscriber.messages.AwaitPeers(ctx)
		subscriber.messages.Subscribe(proto.DefaultTenant, pubsub.Channel, channel, received)
		counts, err := writer.messages.Count(ctx, proto.DefaultTenant, pubsub.Channel, [][]byte{[]byte(channel)})
		if err != nil || counts[channel] != 1 {
			t.Errorf("Count() = %v, %v, want one subscriber", counts, err)
		}
		noError(t, writer.values.Do(ctx, func(u *keyspace.Txn) error {
			expires := u.Now.Add(time.Second).Truncate(time.Millisecond)
			return u.Set(0, []byte("k"), &keyspace.Value{Type: keyspace.StringValue, Members: [][]byte{{}}, Expires: expires})
		}))
		if time.Sleep(2 * time.Second); len(received) != 1 || string((<-received).Payload) != "k" {
			t.Error("want exactly one event, for k")
		}
	})
}
