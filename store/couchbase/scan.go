package couchbase

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/couchbase/gocb/v2"
	"github.com/couchbase/gocbcore/v10"

	"klatch/internal/sys/clock"
	"klatch/proto"
	"klatch/store"
	"klatch/store/internal/driver"
)

const (
	// scanBatch is the number of IDs in one response of a range scan.
	scanBatch = 1000
	// scanReads is the number of records that List reads concurrently.
	scanReads = 16
	// scanTimeout bounds the start of a range scan on one vBucket.
	scanTimeout = 10 * time.Second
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

// List implements store.Lister. It scans only the IDs and then reads each record, because a batch could hold a thousand
// values of any size, and because they may be stale or part of a transaction.
func (s scans) List(ctx context.Context, r store.Range, visit func(proto.Key, store.Record) error) error {
	if r.From != "" {
		return fmt.Errorf("%w: a range scan is not ordered", errors.ErrUnsupported)
	}
	var keys []proto.Key
	var stopped error
	flush := func() {
		if stopped == nil {
			stopped = s.visitAll(ctx, keys, visit)
		}
		keys = keys[:0]
	}
	// The scan runs to its end even after an error, because canceling it can fail other requests. See execute.
	err := s.eachKey(ctx, r.Prefix, func(key proto.Key) {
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
//
// It uses gocbcore rather than Collection.Scan, so that it can call awaitConnections before each step.
func (s scans) scan(ctx context.Context, prefix proto.Key, ids chan<- string) error {
	collection := s.collection.Load()
	if collection == nil {
		return errConnecting
	}
	agent, err := collection.Bucket().Internal().IORouter()
	if err != nil {
		return err
	}
	config, err := agent.ConfigSnapshot()
	if err != nil {
		return err
	}
	vbuckets, err := config.NumVbuckets()
	if err != nil {
		return err
	}
	id, err := await(func(done func(*gocbcore.GetCollectionIDResult, error)) (gocbcore.PendingOp, error) {
		opts := gocbcore.GetCollectionIDOptions{Deadline: time.Now().Add(scanTimeout)}
		return agent.GetCollectionID(collection.ScopeName(), collection.Name(), opts, done)
	})
	if err != nil {
		return err
	}
	from, to := driver.Range(prefix)
	opts := gocbcore.RangeScanCreateOptions{
		CollectionID: id.CollectionID, KeysOnly: true,
		Range: &gocbcore.RangeScanCreateRangeScanConfig{Start: []byte(from), ExclusiveEnd: []byte(to)},
	}
	for vbucket := 0; vbucket < vbuckets && err == nil && ctx.Err() == nil; vbucket++ {
		err = s.scanVBucket(ctx, agent, uint16(vbucket), opts, ids)
	}
	return err
}

// scanVBucket is scan for one vBucket. If it fails, the server ends the scan after a minute.
func (s scans) scanVBucket(
	ctx context.Context, agent *gocbcore.Agent, vbucket uint16, opts gocbcore.RangeScanCreateOptions, ids chan<- string,
) error {
	scan, err := await(func(done func(gocbcore.RangeScanCreateResult, error)) (gocbcore.PendingOp, error) {
		opts.Deadline = time.Now().Add(scanTimeout)
		return agent.RangeScanCreate(vbucket, opts, done)
	})
	if errors.Is(err, gocbcore.ErrDocumentNotFound) { // no document is in the range
		return nil
	}
	for err == nil {
		if err := s.awaitConnections(ctx, agent); err != nil {
			return err
		}
		var batch []gocbcore.RangeScanItem
		var result *gocbcore.RangeScanContinueResult
		result, err = await(func(done func(*gocbcore.RangeScanContinueResult, error)) (gocbcore.PendingOp, error) {
			return scan.RangeScanContinue(gocbcore.RangeScanContinueOptions{MaxCount: scanBatch},
				func(items []gocbcore.RangeScanItem) { batch = append(batch, items...) }, done)
		})
		if err != nil {
			break
		}
		for _, item := range batch {
			select {
			case ids <- string(item.Key):
			case <-ctx.Done():
			}
		}
		if result.Complete {
			break
		}
	}
	return err
}

// awaitConnections waits up to KVTimeout until the agent has all its connections, to all servers. Otherwise, gocbcore
// 10.8.1 dereferences a nil pointer in kvMux.GetByConnID when a scan continues. That panic cannot be recovered from,
// because it leaves the connection pool locked. It remains possible if a connection breaks right after this check.
func (s scans) awaitConnections(ctx context.Context, agent *gocbcore.Agent) error {
	ctx, cancel := context.WithTimeout(ctx, s.opts.KVTimeout)
	defer cancel()
	for {
		info, err := agent.Diagnostics(gocbcore.DiagnosticsOptions{})
		if err != nil || !slices.ContainsFunc(info.MemdConns, func(c gocbcore.MemdConnInfo) bool {
			return c.RemoteAddr == ""
		}) {
			return err
		}
		if clock.Sleep(ctx, 10*time.Millisecond) != nil {
			return errors.New("a range scan needs connections to all servers")
		}
	}
}

// await starts an asynchronous gocbcore operation and returns its result.
func await[T any](start func(done func(T, error)) (gocbcore.PendingOp, error)) (result T, err error) {
	finished := make(chan error, 1)
	var once sync.Once // after a malformed response, gocbcore may call done again
	if _, err := start(func(r T, err error) {
		once.Do(func() {
			result = r
			finished <- err
		})
	}); err != nil {
		return result, err
	}
	err = <-finished
	return result, err
}

// scanFailed maps the error of a range scan, which may be nil, to a store error.
func scanFailed(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, gocb.ErrFeatureNotAvailable), errors.Is(err, gocb.ErrUnsupportedOperation),
		errors.Is(err, gocbcore.ErrCollectionsUnsupported),
		errors.Is(err, gocb.ErrAuthenticationFailure): // the user's roles may allow only reads and writes
		return fmt.Errorf("%w: %w", errors.ErrUnsupported, described(err))
	}
	return fmt.Errorf("%w: %w", store.ErrUnavailable, described(err))
}
