// Package shardtest runs sessions on the stack that Couchbase has: emulated transactions on top of shards.
package shardtest

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"klatch/internal/record"
	"klatch/internal/sessiondb"
	"klatch/internal/testkit/fake"
	"klatch/store/intent"
)

// node is a node whose store cannot list, so an operation that scans fails.
type node struct {
	*sessiondb.Manager
	t    *testing.T
	base intent.Base
}

// startEngine returns a record engine that runs until the test ends.
func startEngine(t *testing.T, base intent.Base, publisher fake.Publisher) *record.Engine {
	transactions := intent.New(base, nil)
	t.Cleanup(transactions.Close)
	writer := rand.Uint64()
	engine := record.New(record.Options{
		Store: transactions, Publisher: publisher, Node: fmt.Sprint("n", writer), Writer: writer,
	})
	t.Cleanup(engine.Close)
	return engine
}

// startNode returns a node that runs until the test ends. Unless opts has an engine, the node has no peers.
func startNode(t *testing.T, base intent.Base, opts sessiondb.Options) node {
	if opts.Records == nil {
		opts.Records = startEngine(t, base, fake.Publisher{})
	}
	m, err := sessiondb.New(opts)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = m.Close() }) // fails after a crash
	return node{m, t, base}
}

func (n node) succeed(_ any, err error) {
	n.t.Helper()
	if err != nil {
		n.t.Fatal(err)
	}
}

func (n node) create(draft sessiondb.Draft) *sessiondb.Session {
	n.t.Helper()
	s, err := n.Create(n.t.Context(), draft)
	n.succeed(s, err)
	return s
}

func (n node) login(s *sessiondb.Session, user string) {
	n.t.Helper()
	n.succeed(n.Rotate(n.t.Context(), s, sessiondb.Login{User: user}))
}

func (n node) save(s *sessiondb.Session) {
	n.t.Helper()
	s.Set("a", sessiondb.Bytes(fmt.Append(nil, rand.Uint64())))
	n.succeed(nil, n.Commit(n.t.Context(), s, sessiondb.Request{}))
}
