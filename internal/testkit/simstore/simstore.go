// Package simstore is the store driver of simulations. To a node, it looks like that of a database server, but it leads
// to a store that the test provides, usually one that injects faults.
package simstore

import (
	"context"
	"crypto/rand"
	"fmt"
	"sync"
	"testing"

	"klatch/store"
)

// conns holds a store.Conn for each URL. It is global because the registry of drivers is.
var conns sync.Map

func init() {
	store.Register("sim", func(url string) (store.Connector, error) {
		conn, ok := conns.Load(url)
		if !ok {
			return nil, fmt.Errorf("%w: no running test has the store %s", store.ErrInvalid, url)
		}
		return connector{conn.(store.Conn)}, nil
	})
}

// URL returns a store URL that opens conn, until the test ends. A node closes conn when it stops.
func URL(t testing.TB, conn store.Conn) string {
	url := "sim:" + rand.Text()
	conns.Store(url, conn)
	t.Cleanup(func() { conns.Delete(url) })
	return url
}

// connector implements store.NetworkConnector.
type connector struct{ conn store.Conn }

func (connector) String() string    { return "sim:" }
func (connector) Servers() []string { return []string{"db"} }

func (c connector) Open(context.Context, store.OpenOptions) (store.Conn, error) { return c.conn, nil }
