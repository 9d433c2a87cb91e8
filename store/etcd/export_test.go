package etcd

import (
	"context"

	"klatch/store"
)

// NewSweeper returns a function that does the work of one sweep interval, for a store that was opened by its URL.
func NewSweeper(conn store.Conn) func(context.Context) error {
	s := conn.(*remote).Store
	return (&sweeper{store: s, claim: s.opts.Prefix + claim}).work
}
