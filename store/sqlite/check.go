package sqlite

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/ncruces/go-sqlite3"

	"klatch/proto"
	"klatch/store"
)

var _ store.Checker = connector("")

// Check implements store.Checker. It can run while nodes are using the file.
func (c connector) Check(ctx context.Context, visit func(proto.Key, []byte, error)) error {
	s, err := Open(ctx, Options{Path: string(c), MustExist: true})
	if err != nil {
		return err
	}
	for _, log := range strayLogs(s.path) {
		if isOrphanOf(s.path, log) {
			visit(proto.Key{}, nil, fmt.Errorf("%w: %s has writes for another database file that was at this path: "+
				"put that file back to get them, or delete the log", store.ErrSetAside, log))
		}
	}
	err = s.checkStructure(ctx, visit)
	if err == nil {
		err = s.checkRecords(ctx, visit)
	}
	return errors.Join(err, s.Close())
}

// checkStructure reports corrupt pages and index entries.
func (s *Store) checkStructure(ctx context.Context, visit func(proto.Key, []byte, error)) error {
	const sql = "PRAGMA integrity_check" // returns "ok", or up to 100 errors
	return s.query(ctx, sql, func(row *sqlite3.Stmt) {
		if fault := row.ColumnText(0); fault != "ok" {
			visit(proto.Key{}, nil, fmt.Errorf("%w: %s", store.ErrCorrupt, strings.ReplaceAll(fault, "\n", " ")))
		}
	})
}

// checkRecords reads all records in key order. It takes the keys from the index.
func (s *Store) checkRecords(ctx context.Context, visit func(proto.Key, []byte, error)) error {
	const sql = "SELECT key FROM records WHERE key > ?1 ORDER BY key LIMIT 1000"
	for after := ""; ; {
		last, err := s.getEach(ctx, func(key proto.Key, record store.Record, corruption error) {
			visit(key, record.Value, corruption)
		}, sql, after)
		if errors.Is(err, store.ErrCorrupt) {
			visit(proto.Key{}, nil, fmt.Errorf("%w: the records after %.80q cannot be listed", err, after))
			return nil
		}
		if err != nil || last == "" {
			return err
		}
		after = last
	}
}
