package couchbase

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"klatch/internal/testkit"
	"klatch/store"
	"klatch/test/couchbase/cbnode"
)

func TestSilentConnectionsAreReplaced(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	const all = 4 // the connections to a server
	for _, silent := range []int32{1, all} {
		t.Run(fmt.Sprint(silent, " of ", all), func(t *testing.T) {
			t.Parallel()
			node := startNode(t, cbnode.Options{Servers: 3, Replicas: 2})
			core, log := observer.New(zap.WarnLevel)
			o := options(t, node, "start-wait=20s&scope=klatch&collection=records")
			o.Logger = zap.New(core)
			s := open(t, o)
			put := func() error {
				_, err := s.Put(t.Context(), key("a"), nil, hourly(store.Any))
				return err
			}
			testkit.Eventually(t, maxWait, put)

			var reads atomic.Int32
			node.SetHook(func(r cbnode.Request) cbnode.Action {
				if r.Reads() && r.Key == key("a").Wire() && reads.Add(1) <= silent {
					return cbnode.Action{Fault: cbnode.Silence}
				}
				return cbnode.Action{}
			})
			var reading sync.WaitGroup
			defer reading.Wait()
			for i := 0; i < 10_000 && reads.Load() < silent; i++ { // gocb chooses the connection
				reading.Go(func() { _, _ = s.Get(t.Context(), key("a")) })
				time.Sleep(time.Millisecond)
			}
			// An insert needs no read. It is more than the socket takes, so gocb cannot close that connection.
			_, _ = s.Put(t.Context(), key("a"), make([]byte, 16<<20), hourly(store.Absent))

			testkit.Eventually(t, maxWait, func() error {
				if log.FilterMessageSnippet("connection was silent").Len() == 0 {
					return errors.New("the log does not mention a silent connection")
				}
				return put()
			})
		})
	}
}
