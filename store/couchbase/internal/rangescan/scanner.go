// Package rangescan lists the document IDs of a collection in order, with the range scans of Couchbase Server 7.6.
//
// A range scan covers one vBucket, so a page of IDs is merged from a short run of each. The runs are cached. Every page
// first asks the servers for their vBuckets' sequence numbers, and scans only the vBuckets that have changed or whose
// run is used up. Listings that follow each other in key order, such as the pages of a key scan or the measurements
// of all tenants, therefore share one pass.
//
// A scan reads the disk, and even a durable write is acknowledged before its commit is there. So each scan waits until
// the vBucket has persisted that sequence number.
//
// The scans of gocbcore are not used, because they panic if a connection is down (kvMux.GetByConnID in 10.9.3).
package rangescan

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"klatch/internal/clock"
	"klatch/store/couchbase/internal/direct"
)

const (
	// runLength is the number of IDs in one scan. The runs typically take 8 KiB per vBucket.
	runLength = 128
	// The first page of a listing has at most firstDepth IDs of any vBucket, because most callers stop early.
	firstDepth = 4
	laterDepth = runLength / 2
	// idleTimeout is how long runs and connections outlive the last page.
	idleTimeout = time.Minute
	// A page is retried for retryFor after a temporary failure. gocb needs up to 2.5 s to notice a moved vBucket.
	retryFor   = 5 * time.Second
	retryPause = 50 * time.Millisecond
)

// End sorts after every ID that is valid UTF-8.
const End = "\xff"

// Options configure a [Scanner]. All fields are required.
type Options struct {
	Dialer     direct.Dialer
	Collection string // as scope.collection
	// Owners returns the address of each vBucket's active server.
	Owners func() ([]string, error)
}

// Scanner lists IDs. It connects only when it is used, and is safe for concurrent use.
type Scanner struct {
	opts    Options
	jobs    chan func()
	open    context.Context // canceled by Close
	close   context.CancelFunc
	serving sync.WaitGroup

	// Owned by the serve goroutine.
	servers  map[string]*server // by address
	vbuckets []vbucket
}

// vbucket is what is known about a vBucket.
type vbucket struct {
	uuid uint64 // changes in a failover or a crash
	run  run
}

// run holds a vBucket's first runLength IDs from some position on.
type run struct {
	// source and seqno identify the vBucket's state. A crash or a failover reuses sequence numbers, but not the source.
	source *server
	seqno  uint64
	from   string
	ids    []string
}

// rest returns the run's IDs that do not sort before from.
func (r run) rest(from string) []string {
	i, _ := slices.BinarySearch(r.ids, from)
	return r.ids[i:]
}

// covers reports whether the run has all the IDs that its vBucket can contribute to p, and the one after them.
func (r run) covers(p page) bool {
	return r.from <= p.from && (len(r.ids) < runLength || len(r.rest(p.to)) > 0 || len(r.rest(p.from)) > p.depth)
}

// page selects the first IDs in [from, to). It ends before any vBucket would contribute more than depth.
type page struct {
	from, to string
	depth    int
}

// New returns a Scanner, which the caller must close.
func New(opts Options) *Scanner {
	s := &Scanner{opts: opts, jobs: make(chan func()), servers: map[string]*server{}}
	s.open, s.close = context.WithCancel(context.Background())
	s.serving.Go(s.serve)
	return s
}

// Close makes all listings fail, and disconnects.
func (s *Scanner) Close() {
	s.close()
	s.serving.Wait()
}

// serve reads one page at a time, which bounds the scans that are open on a server.
func (s *Scanner) serve() {
	for s.open.Err() == nil {
		select {
		case job := <-s.jobs:
			job()
		case <-time.After(idleTimeout):
			s.release()
		case <-s.open.Done():
		}
	}
	s.release()
}

// release closes the connections and drops the runs.
func (s *Scanner) release() {
	for _, server := range s.servers {
		server.close()
	}
	clear(s.servers)
	for i := range s.vbuckets {
		s.vbuckets[i].run = run{}
	}
}

// Pages iterates over the IDs in [from, to), in order. They include those of expired documents that the server has not
// deleted yet. If any vBucket cannot be scanned, the iteration ends with an error, which wraps errors.ErrUnsupported if
// the server, the bucket or the user has no range scans.
func (s *Scanner) Pages(ctx context.Context, from, to string) iter.Seq2[[]string, error] {
	return func(yield func([]string, error) bool) {
		for p := (page{from, to, firstDepth}); p.from < to; {
			found := s.read(ctx, p)
			if !yield(found.ids, found.err) || found.err != nil {
				return
			}
			p = page{found.next, to, laterDepth}
		}
	}
}

// result is the content of a page.
type result struct {
	ids  []string
	next string // where the next page starts
	err  error
}

// read returns as soon as ctx ends. The scans in flight then finish in the background, because an abandoned one would
// count against the server's limit for three minutes.
func (s *Scanner) read(ctx context.Context, p page) result {
	done := make(chan result, 1)
	select {
	case s.jobs <- func() { done <- s.retry(ctx, p) }:
	case <-s.open.Done():
		return result{err: errors.New("closed")}
	case <-ctx.Done():
	}
	select {
	case found := <-done:
		return found
	case <-ctx.Done():
		return result{err: ctx.Err()}
	}
}

// retry reads a page. Each attempt keeps the runs of the previous ones.
func (s *Scanner) retry(ctx context.Context, p page) result {
	err := s.refresh(ctx, p)
	for failed := time.Now(); temporary(err) && time.Since(failed) < retryFor; {
		if err = clock.Sleep(ctx, retryPause); err == nil {
			err = s.refresh(ctx, p)
		}
	}
	if err != nil {
		return result{err: err}
	}
	return s.merge(p)
}

// merge returns a page from runs that cover it.
func (s *Scanner) merge(p page) result {
	found := result{next: p.to}
	for _, v := range s.vbuckets {
		if rest := v.run.rest(p.from); len(rest) > p.depth {
			found.next = min(found.next, rest[p.depth])
		}
	}
	for _, v := range s.vbuckets {
		rest := v.run.rest(p.from)
		end, _ := slices.BinarySearch(rest, found.next)
		found.ids = append(found.ids, rest[:end]...)
	}
	slices.Sort(found.ids)
	return found
}

// refresh gives every vBucket a current run that covers p.
func (s *Scanner) refresh(ctx context.Context, p page) error {
	owners, err := s.opts.Owners()
	if err != nil {
		return err
	}
	if len(s.vbuckets) != len(owners) {
		s.vbuckets = make([]vbucket, len(owners))
	}
	owned := map[string][]uint16{}
	for id, address := range owners {
		owned[address] = append(owned[address], uint16(id))
	}
	group, ctx := errgroup.WithContext(ctx)
	for address, ids := range owned {
		if old := s.servers[address]; old == nil || old.conns == nil {
			s.servers[address] = &server{address: address, vbuckets: len(owners)}
		}
		server := s.servers[address]
		group.Go(func() error {
			if err := s.refreshServer(ctx, server, ids, p); err != nil {
				return fmt.Errorf("server %s: %w", address, err)
			}
			return nil
		})
	}
	return group.Wait()
}

// refreshServer is refresh for the vBuckets of one server.
func (s *Scanner) refreshServer(ctx context.Context, server *server, ids []uint16, p page) error {
	seqnos, err := server.begin(s.open, s.opts)
	if err != nil {
		server.close()
		return err
	}
	stale := make(chan uint16, len(ids))
	for _, id := range ids {
		seqno, active := seqnos[id]
		if !active {
			return errMoved
		}
		if r := s.vbuckets[id].run; r.source != server || r.seqno != seqno || !r.covers(p) {
			stale <- id
		}
	}
	close(stale)

	var broken atomic.Bool
	group, ctx := errgroup.WithContext(ctx)
	for _, conn := range server.conns {
		group.Go(func() error {
			for id := range stale {
				if err := ctx.Err(); err != nil {
					return err
				}
				one := scan{server: server, conn: conn, id: id, vbucket: &s.vbuckets[id], seqno: seqnos[id]}
				if err := one.read(s.open, p.from); err != nil {
					if _, refused := errors.AsType[*direct.StatusError](err); !refused {
						broken.Store(true)
					}
					return explained(err)
				}
			}
			return nil
		})
	}
	err = group.Wait()
	if broken.Load() {
		server.close()
	}
	return err
}
