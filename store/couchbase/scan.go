package couchbase

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/couchbase/gocb/v2"

	"klatch/proto"
	"klatch/store"
	"klatch/store/internal/driver"
)

const (
	// scanBatch is the number of IDs in one response of a range scan.
	scanBatch = 1000
	// scanReads is the number of records that List reads concurrently.
	scanReads = 16
)

// scans lists records with the range scans of Couchbase Server 7.6, which see only what has been written to disk.
type scans struct{ *Store }

// Scans implements store.Scanner.
func (s *Store) Scans() store.Store { return scans{s} }

// Count implements store.Counter.
func (s scans) Count(ctx context.Context, prefix proto.Key) (count int, err error) {
	err = s.eachKey(ctx, prefix, func(proto.Key) { count++ })
	return count, err
}

// List implements store.Lister. It scans only the IDs and then reads each record, because gocb would buffer a thousand
// values of any size, and because they may be stale or part of a transaction.
func (s scans) List(ctx context.Context, prefix proto.Key, visit func(proto.Key, store.Record) error) error {
	var keys []proto.Key
	var stopped error
	flush := func() {
		if stopped == nil {
			stopped = s.visitAll(ctx, keys, visit)
		}
		keys = keys[:0]
	}
	// The scan runs to its end even after an error, because canceling it can fail other requests. See execute.
	err := s.eachKey(ctx, prefix, func(key proto.Key) {
		if keys = append(keys, key); len(keys) == scanReads {
			flush()
		}
	})
	flush()
	return cmp.Or(stopped, err)
}

// visitAll reads records concurrently, and visits those that still exist.
func (s scans) visitAll(ctx context.Context, keys []proto.Key, visit func(proto.Key, store.Record) error) error {
	records, errs := make([]store.Record, len(keys)), make([]error, len(keys))
	var reads sync.WaitGroup
	for i, key := range keys {
		reads.Go(func() { records[i], errs[i] = s.Get(ctx, key) })
	}
	reads.Wait()
	for i, err := range errs {
		switch {
		case errors.Is(err, store.ErrNotFound):
			continue
		case err == nil:
			err = visit(keys[i], records[i])
		case errors.Is(err, store.ErrCorrupt):
			err = visit(keys[i], store.Record{CAS: records[i].CAS})
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// eachKey calls visit for each key under prefix. The scan has its own goroutine, because gocb cannot interrupt all of
// its steps.
func (s scans) eachKey(ctx context.Context, prefix proto.Key, visit func(proto.Key)) error {
	if err := store.CheckPrefix(prefix); err != nil {
		return err
	}
	ids := make(chan string)
	var failed error // set before ids is closed
	scan := func() {
		defer close(ids)
		failed = s.scan(ctx, prefix, ids)
	}
	if !s.scanning.Go(scan) {
		return driver.ErrClosed
	}
	for ctx.Err() == nil {
		select {
		case <-ctx.Done():
		case id, more := <-ids:
			if !more {
				return driver.Wrap(scanFailed(cmp.Or(failed, ctx.Err())), "scan", prefix)
			}
			if key, err := proto.ParseKey(id); err == nil {
				visit(key)
			}
		}
	}
	return driver.Wrap(scanFailed(ctx.Err()), "scan", prefix)
}

// scan sends the IDs of the documents under prefix to ids.
func (s scans) scan(ctx context.Context, prefix proto.Key, ids chan<- string) error {
	collection := s.collection.Load()
	if collection == nil {
		return errConnecting
	}
	from, to := driver.Range(prefix)
	result, err := collection.Scan(
		gocb.RangeScan{From: &gocb.ScanTerm{Term: from}, To: &gocb.ScanTerm{Term: to, Exclusive: true}},
		&gocb.ScanOptions{
			Context: ctx, IDsOnly: true, BatchItemLimit: new(uint32(scanBatch)), BatchByteLimit: new(uint32(0)),
		})
	if err != nil {
		return err
	}
	defer context.AfterFunc(ctx, func() { _ = result.Close() })() // Err returns its error
	for item := result.Next(); item != nil; item = result.Next() {
		select {
		case ids <- item.ID():
		case <-ctx.Done():
		}
	}
	return result.Err()
}

// scanFailed maps the error of a range scan, which may be nil, to a store error.
func scanFailed(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, gocb.ErrFeatureNotAvailable), errors.Is(err, gocb.ErrUnsupportedOperation),
		errors.Is(err, gocb.ErrAuthenticationFailure): // the user's roles may allow only reads and writes
		return fmt.Errorf("%w: %w", errors.ErrUnsupported, described(err))
	}
	return fmt.Errorf("%w: %w", store.ErrUnavailable, described(err))
}
