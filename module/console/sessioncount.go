package console

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"klatch/cluster"
	"klatch/internal/clock"
	"klatch/internal/module"
	"klatch/internal/node/agent"
	"klatch/internal/storage/scanner"
	"klatch/internal/telemetry/vitals"
	"klatch/proto"
	"klatch/store"
)

// countTimeout bounds one count of sessions.
const countTimeout = 3 * time.Second

// countShare throttles counting: the pause between counts is this multiple of the last count's duration.
const countShare = 200

// A count reads at most this much.
const (
	sampleRecords = 500
	sampleBytes   = 4 << 20
)

var errSampled = errors.New("the sample is complete")

// presentMethod succeeds on the nodes that run the console.
var presentMethod = cluster.Method[struct{}, struct{}]{Name: "console.present"}

// sessionCounter counts the live sessions for the overview's chart and klatch status. Only the first ready node with a
// console counts. The others find the result in its reports.
type sessionCounter struct {
	host  *module.Host
	total atomic.Pointer[agent.SessionCount] // nil if another node counts, or the store cannot
	peer  cluster.Member                     // the last peer that was found to run the console; used only by run
}

// register adds the count to the node's reports, and lets the peers find this console.
func (s *sessionCounter) register(host *module.Host) {
	s.host = host
	host.Agent.SetStoredSessions(s.total.Load)
	host.Agent.Add(func(c *vitals.Counts) {
		if total := s.total.Load(); total != nil {
			c.Sessions = &total.Count
		}
	})
	cluster.Handle(host.Mux, presentMethod, func(context.Context, struct{}) (struct{}, error) {
		return struct{}{}, nil
	})
}

// run updates the count periodically until ctx is done.
func (s *sessionCounter) run(ctx context.Context) {
	pace := scanner.Pace{Interval: vitals.Interval, Share: countShare}
	for wait := pace.Interval; clock.Sleep(ctx, wait) == nil; {
		if s.host.Paused() || !s.isFirst(ctx) {
			s.total.Store(nil)
			continue
		}
		began := time.Now()
		if count, err := s.countAll(ctx); err == nil { // store outages are reported elsewhere
			s.total.Store(&agent.SessionCount{Count: count, Counted: began})
		}
		wait = pace.After(time.Since(began), 1)
	}
}

// isFirst reports whether this is the first ready node with a console.
func (s *sessionCounter) isFirst(ctx context.Context) bool {
	for _, m := range s.host.Bus.Members() {
		if m.Serves() && (m.Self || s.hasConsole(ctx, m)) {
			return m.Self
		}
	}
	return false
}

// hasConsole reports whether a peer runs the console.
func (s *sessionCounter) hasConsole(ctx context.Context, m cluster.Member) bool {
	if m.Meta.Admin == "" {
		return false
	}
	if m.Name == s.peer.Name && m.Meta.Started == s.peer.Meta.Started {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, countTimeout)
	defer cancel()
	if _, err := cluster.Call(ctx, s.host.Bus, m.Name, presentMethod, struct{}{}); err != nil {
		return false // at worst, both nodes count
	}
	s.peer = m
	return true
}

// countAll returns the number of live sessions of all tenants.
func (s *sessionCounter) countAll(ctx context.Context) (int, error) {
	spaces := []string{proto.DefaultTenant}
	for _, t := range s.host.Tenants.All() {
		spaces = append(spaces, t.Value().Space)
	}
	sum := 0
	for _, space := range spaces {
		count, err := s.count(ctx, space)
		if err != nil {
			return 0, err
		}
		sum += count
	}
	return sum, nil
}

// count returns the number of live sessions in a tenant's space. Ended sessions leave records too. Among many records,
// their share is estimated from the first ones, whose IDs are random. The count is not worth a scan.
func (s *sessionCounter) count(ctx context.Context, space string) (int, error) {
	if store.Scans(s.host.Driver) || s.host.Paused() {
		return 0, errors.ErrUnsupported
	}
	epoch, err := s.epoch(ctx, space)
	if err != nil {
		return 0, err
	}
	sample := store.Range{Prefix: proto.Key{Tenant: space, Kind: proto.KindSession}, Expect: sampleRecords, Gaps: true}
	var live, records, bytes int
	var lastID string
	err = store.ListRange(ctx, s.host.ScanStore, sample, func(key proto.Key, stored store.Record) error {
		session, err := proto.DecodeSession(stored.Value)
		counts := err == nil && session.End == nil && !session.IsToken() && session.TenantEpoch >= epoch
		if counts && !s.host.Records.Dead(key, stored.Value) {
			live++
		}
		records++
		bytes += len(stored.Value)
		lastID = key.ID
		if records == sampleRecords || bytes >= sampleBytes || stored.CAS == store.Absent {
			return errSampled
		}
		return nil
	})
	if !errors.Is(err, errSampled) {
		return live, err
	}
	all, err := store.Count(ctx, s.host.Driver, sample.Prefix)
	// After a LogoutAll, a node removes the sessions in the order of their IDs, which for millions takes a while. The
	// first records are then all new sessions, and the rest mostly logged out. Only the new ones are spread evenly.
	if even := float64(records) / shareUpTo(lastID); float64(all) > 2*even {
		all = int(even)
	}
	return all * live / records, err
}

// epoch returns the version of a tenant's last LogoutAll. It is zero if there was none, or if its record is corrupt.
func (s *sessionCounter) epoch(ctx context.Context, space string) (proto.Version, error) {
	found, err := s.host.ScanStore.GetMany(ctx, []proto.Key{proto.TenantEpochKey(space)})
	if err != nil {
		return 0, err
	}
	if epoch, err := proto.DecodeTenantEpoch(found[0].Value); err == nil {
		return epoch.Version, nil
	}
	return 0, nil
}

// shareUpTo returns the share of all possible session IDs that do not sort after id.
func shareUpTo(id string) float64 {
	const letters = "-0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZ_abcdefghijklmnopqrstuvwxyz" // base64url, in byte order
	share := 1.0
	for _, letter := range slices.Backward([]byte(id)) {
		before, _ := slices.BinarySearch([]byte(letters), letter)
		share = (float64(before) + share) / float64(len(letters))
	}
	return share
}
