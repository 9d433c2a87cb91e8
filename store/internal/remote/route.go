package remote

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"klatch/internal/telemetry/outlier"
)

const (
	// slowRoute is the linearizable read latency at which a node looks for a faster route. Such a read exposes every
	// kind of member fault: it needs the leader and a quorum, and waits until the member has applied all earlier
	// writes.
	slowRoute = 250 * time.Millisecond
	// routeTimeout is the timeout of a probe read.
	routeTimeout = 500 * time.Millisecond
	// searchTimeout limits a new connection to a voter and its first read. It is below TCP's first retransmission of a
	// SYN, so the next search finds a network that has healed.
	searchTimeout = 900 * time.Millisecond
	// searchPause is the interval between searches while the current route is slow but working.
	searchPause = time.Second
	// returnAfter is the number of consecutive fast probes (about 10 s) before a node fails back to its local member.
	returnAfter = 40
	// excuseFor is how long a failure of the local member is remembered.
	excuseFor = 5 * time.Second
)

// route is a connection through which the store can be reached.
type route struct {
	client        *clientv3.Client
	leaderChanged func() <-chan struct{} // nil unless client is the local member's
	via           Peer                   // the only voter that the client uses; zero for the default route
}

// probe returns the latency of a linearizable read, or outlier.Failure if it fails within the timeout.
func (r *route) probe(ctx context.Context, timeout time.Duration) time.Duration {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	began := time.Now()
	found, err := r.client.Get(ctx, "a")
	if err != nil || r.via.ID != 0 && found.Header.MemberId != r.via.ID { // that member may belong to another store
		return outlier.Failure
	}
	return time.Since(began)
}

// routing owns the goroutine of [Client.steer].
type routing struct {
	bypassed atomic.Bool   // see State.Bypassed
	meter    outlier.Meter // measures the store's requests

	// Only the goroutine that owns the Client uses these fields.
	client *clientv3.Client // of the default route
	stop   func()           // stops the goroutine and waits for it; nil if none is running
}

// Use sets the default route to the store. Use(nil, nil) disconnects it.
//
// If leaderChanged is set, client is the local member's. While its reads fail or are slow, operations go through a fast
// voter instead. Otherwise client spans several voters, and operations are always pinned to a fast one: round robin
// would send a share of them to a degraded voter.
func (c *Client) Use(client *clientv3.Client, leaderChanged func() <-chan struct{}) {
	c.stopRouting()
	c.Store.Use(client, leaderChanged)
	if client == nil {
		return
	}
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { c.steer(ctx, &route{client: client, leaderChanged: leaderChanged}) })
	c.routing.client = client
	c.routing.stop = func() {
		cancel()
		running.Wait()
	}
}

// Bypassed reports whether the store is using a non-default route.
func (c *Client) Bypassed() bool { return c.routing.bypassed.Load() }

// stopRouting stops the goroutine of steer, if it is running.
func (c *Client) stopRouting() {
	if c.routing.stop != nil {
		c.routing.stop()
		c.routing.client = nil
		c.routing.stop = nil
	}
}

// steering is the state of [Client.steer].
type steering struct {
	*Client
	home, current *route
	fast          int       // consecutive fast probes of the local member
	excused       time.Time // when the local member last recovered from a slow probe
	searched      time.Time
	requests      outlier.History // latency of the store's requests
}

// steer keeps the store on a working route until ctx is done. Switching routes is always safe: the store retries
// in-flight operations and applies each write exactly once.
func (c *Client) steer(ctx context.Context, home *route) {
	s := steering{Client: c, home: home, current: home}
	defer s.take(home)
	for {
		late, err := outlier.Wait(ctx, time.Since(s.searched) > excuseFor)
		s.requests.Add(c.routing.meter.Read())
		switch {
		case err != nil:
			return
		// This process is starved, so every route is slow, and new connections would cost more CPU time.
		case late:
		case home.leaderChanged != nil:
			s.steerMember(ctx)
		default:
			s.steerClient(ctx)
		}
	}
}

// needsProbe reports whether the store is waiting for the current route, or has recently found it slow. Otherwise the
// node's periodic reads are evidence enough, and a probe would only wake all members. That delays no request: one that
// runs into a fault is still in flight at the next round.
func (s *steering) needsProbe() bool {
	return s.routing.meter.InFlight() > 0 || s.requests.Peak() >= slowRoute/outlier.Ratio ||
		time.Since(s.searched) <= excuseFor
}

func (s *steering) take(next *route) {
	if next == s.current {
		return
	}
	s.Store.Use(next.client, next.leaderChanged)
	if s.current != s.home {
		_ = s.current.client.Close() // returns only that it is closed
	}
	s.current = next
	s.routing.bypassed.Store(next != s.home)
}

// steerClient runs one round on a node without a member.
func (s *steering) steerClient(ctx context.Context) {
	voters := s.home.client.Endpoints() // excludes departing voters
	cost := outlier.Failure
	listed := slices.Contains(voters, s.current.via.Address)
	if listed {
		if !s.needsProbe() {
			return
		}
		cost = s.current.probe(ctx, routeTimeout)
	}
	if next := s.search(ctx, voters, cost); next != nil {
		s.take(next)
	} else if !listed {
		s.take(s.home)
	}
}

// steerMember runs one round on a node with a member.
func (s *steering) steerMember(ctx context.Context) {
	if s.current == s.home && !s.needsProbe() {
		return
	}
	cost := s.home.probe(ctx, routeTimeout)
	s.fast++
	if cost >= slowRoute {
		s.fast = 0
	}
	if s.current != s.home {
		cost = s.current.probe(ctx, routeTimeout)
		if s.fast >= returnAfter || s.fast > 0 && cost == outlier.Failure {
			s.logger.Info("using the local store member again")
			s.take(s.home)
			return
		}
	}
	next := s.search(ctx, s.Others(s.KnownPeers()), cost)
	if next == nil {
		return
	}
	// After an election, all routes recover at once. An intermittently slow member is excused only once.
	if s.current == s.home && time.Since(s.excused) > excuseFor && s.home.probe(ctx, slowRoute) < slowRoute {
		s.excused = time.Now()
		_ = next.client.Close()
		return
	}
	s.logger.Info("routing through another member, because local reads are failing or slow",
		zap.String("through", next.via.Name))
	s.take(next)
}

// search returns a route through the first of these voters on which reads are much faster than cost. It returns nil if
// there is none, or if cost is low. It opens new connections, because TCP may not retransmit on an old one for as long
// as a fault has lasted.
func (s *steering) search(ctx context.Context, addresses []string, cost time.Duration) *route {
	if cost < slowRoute || cost < outlier.Failure && time.Since(s.searched) < searchPause {
		return nil
	}
	s.searched = time.Now()
	limit := min(cost, routeTimeout) / outlier.Ratio // a read that timed out may have been only a little slower
	if s.current.leaderChanged == nil && s.current == s.home {
		limit = routeTimeout // any voter that works is better than round robin
	}
	ctx, finish := context.WithCancel(ctx)
	defer finish()
	var (
		searching sync.WaitGroup
		first     sync.Once
		found     *route
	)
	for _, p := range s.KnownPeers() {
		if p.Learner || !slices.Contains(addresses, p.Address) {
			continue
		}
		searching.Go(func() {
			client, err := s.Network.Connect([]string{p.Address}, zap.NewNop())
			if err != nil {
				return
			}
			next := &route{client: client, via: p}
			chosen := false
			if next.probe(ctx, searchTimeout) < outlier.Failure && next.probe(ctx, routeTimeout) <= limit {
				first.Do(func() { found, chosen = next, true })
				finish()
			}
			if !chosen {
				_ = client.Close()
			}
		})
	}
	searching.Wait()
	return found
}
