package couchbase

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/couchbase/gocb/v2"

	"klatch/store"
)

const (
	// maxCopies is the largest number of copies of a vBucket with which Couchbase accepts durable writes.
	maxCopies = 3
	// A server's errors are reported once they have recurred for minSymptomTime, until there was none for symptomTTL.
	minSymptomTime, symptomTTL = time.Second, 4 * time.Second
	// minStall tells a write that the server has timed out from one whose vBucket has moved, which gets the same status
	// at once. It is less than durableFloor.
	minStall = time.Second

	replicaAdvice = "use two replicas on three or more servers, or none on a single server"
)

var errNoActiveCopy = errors.New("a failover has left vBuckets without any copy: recover the server, or rebalance")

// topology decides from the cluster map and the state of the servers which vBuckets are available.
type topology struct {
	clusterMap
	states []*serverState // at the indexes of servers
}

// serverState is what probes and operations have found out about one server.
type serverState struct {
	probed         atomic.Pointer[error] // result of the last probe
	lastDown       atomic.Pointer[failedProbe]
	confirmedUntil atomic.Pointer[time.Time] // see quorum.go
	symptom        atomic.Pointer[symptom]
	lacksCopies    atomic.Bool // the empty slots of its short chains are no padding; see isShort
	rebalancing    atomic.Bool
	stopProbing    context.CancelFunc

	// A server is stalled from when a durable write times out, with none completed meanwhile, until one completes. It
	// then gets only one at a time, so that writes that wait in vain do not crowd out those for other servers.
	stalled   atomic.Bool
	writing   atomic.Int64  // durable writes in flight
	completed atomic.Uint64 // durable writes so far
}

type failedProbe struct {
	cause error
	at    time.Time
}

// symptom is a series of failed operations on a server that responds to probes.
type symptom struct {
	cause       string // of the last failure
	first, last time.Time
}

// fault returns why the server is down, or nil.
func (s *serverState) fault() error { return *s.probed.Load() }

// recentSymptom returns nil unless an operation has failed within symptomTTL.
func (s *serverState) recentSymptom() *symptom {
	if recent := s.symptom.Load(); recent != nil && time.Since(recent.last) < symptomTTL {
		return recent
	}
	return nil
}

func (s *serverState) addSymptom(cause string) {
	next := &symptom{cause: cause, first: time.Now(), last: time.Now()}
	if recent := s.recentSymptom(); recent != nil {
		next.first = recent.first
	}
	s.symptom.Store(next)
}

func (s *serverState) isUp() bool { return s.fault() == nil }

func (s *serverState) isHealthy() bool { return s.isUp() && s.recentSymptom() == nil }

// beginWrite registers a durable write. The caller must pass its result to end.
func (s *serverState) beginWrite() (end func(error)) {
	before := s.completed.Load()
	began := time.Now()
	s.writing.Add(1)
	return func(err error) {
		if err == nil {
			s.completed.Add(1)
			s.stalled.Store(false)
		} else if timedOut(err) && time.Since(began) >= minStall && s.completed.Load() == before {
			s.stalled.Store(true)
		}
		s.writing.Add(-1)
	}
}

// stall returns why the server gets no further durable write, or nil.
func (s *serverState) stall() *symptom {
	if s.stalled.Load() && s.writing.Load() > 0 {
		return s.recentSymptom()
	}
	return nil
}

// copies returns how many copies of a vBucket exist, and how many of them are on servers that are up.
func (t *topology) copies(chain []int) (existing, up int) {
	for _, server := range chain {
		if server == noServer {
			continue
		}
		existing++
		if t.states[server].isUp() {
			up++
		}
	}
	return existing, up
}

// serves reports whether a vBucket is available, for durable writes or for all other operations.
func (t *topology) serves(chain []int, durable bool) bool {
	if chain[0] == noServer || !t.states[chain[0]].isUp() {
		return false
	}
	if !t.states[chain[0]].lacksCopies.Load() {
		chain = trim(chain)
	}
	_, up := t.copies(chain)
	return !durable || up >= majority(chain) && len(chain) <= maxCopies
}

// cause explains why a vBucket is not available.
func (t *topology) cause(chain []int) error {
	if t.lacksServers {
		return noAlternate()
	}
	if chain[0] == noServer {
		return errNoActiveCopy
	}
	for _, server := range chain {
		if server == noServer {
			continue
		}
		if fault := t.states[server].fault(); fault != nil {
			return fault
		}
	}
	if len(chain) > maxCopies {
		return errors.New("the bucket has three replicas, which rule out durable writes: " + replicaAdvice)
	}
	advice := "rebalance the Couchbase cluster. To keep writing after a failover, "
	if len(t.servers) < majority(chain) {
		advice = "add servers or lower the bucket's number of replicas, and rebalance: "
	}
	return fmt.Errorf("a durable write needs %d copies of its vBucket, and replicas are missing: %s%s",
		majority(chain), advice, replicaAdvice)
}

// check returns store.ErrUnavailable if an operation on the document is bound to fail, or could see outdated data.
func (t *topology) check(id string, durable bool) error {
	if err := t.checkQuorum(); err != nil {
		return err
	}
	chain := t.chains[t.vbucket(id)]
	switch {
	case t.serves(chain, durable):
		if stall := t.active(id).stall(); durable && stall != nil && t.hasHealthyPart() {
			if t.active(id).rebalancing.Load() { // the stall is brief, and clients give up on a store.RefusedError
				return partial(fmt.Errorf("%w: %s", store.ErrUnavailable, stall.cause))
			}
			return partlyUnavailable(errors.New(stall.cause))
		}
		return nil
	case t.servesAny(durable):
		return partlyUnavailable(t.cause(chain))
	case t.servesAny(false):
		return &store.RefusedError{Reason: "too few copies of the data are available", Cause: t.cause(chain)}
	}
	return fmt.Errorf("%w: %w", store.ErrUnavailable, t.cause(chain))
}

func partlyUnavailable(cause error) error {
	return &store.RefusedError{
		Reason: "a part of the store that this request needs is unavailable, and klatch status says why",
		Cause:  partial(cause),
	}
}

// active returns the server of a document whose vBucket has one.
func (t *topology) active(id string) *serverState { return t.states[t.chains[t.vbucket(id)][0]] }

func (t *topology) hasHealthyPart() bool {
	return len(t.states) > 1 && slices.ContainsFunc(t.states, (*serverState).isHealthy)
}

func (t *topology) servesAny(durable bool) bool {
	return slices.ContainsFunc(t.chains, func(chain []int) bool { return t.serves(chain, durable) })
}

// observe records that an operation on the document, which began at the given time, has failed with err. It returns the
// error for the caller.
func (t *topology) observe(id string, durable bool, began time.Time, err error) error {
	if symptomOf(err) == "" {
		return err
	}
	chain := t.chains[t.vbucket(id)]
	state := t.states[chain[0]]
	if errors.Is(err, gocb.ErrDurabilityImpossible) && isShort(chain) {
		state.lacksCopies.Store(true)
		return cmp.Or(t.check(id, durable), t.scope(err))
	}
	down := state.lastDown.Load()
	switch {
	case down != nil && down.at.After(began):
		if errors.Is(err, store.ErrNoSpace) { // a server that warms up gives the same status
			err = fmt.Errorf("%w: %w", store.ErrUnavailable, down.cause)
		}
	case !t.serves(chain, durable): // the cause is known
	case state.rebalancing.Load() && timedOut(err):
		state.addSymptom(slowRebalance)
	case state.rebalancing.Load() && mayBeMoving(err):
		// A temporary failure remains store.ErrNoSpace, on which logouts depend if the bucket is really full.
		if refused, ok := errors.AsType[*store.RefusedError](err); ok {
			refused.Reason = busyRebalance
		}
		state.addSymptom(busyRebalance)
	default:
		state.addSymptom(symptomOf(err))
	}
	return t.scope(err)
}

// scope marks a failure as partial while a server is healthy.
func (t *topology) scope(err error) error {
	if t.hasHealthyPart() {
		return partial(err)
	}
	return err
}

// diagnose implements [store.Sharded.Diagnose].
func (t *topology) diagnose() store.Diagnosis {
	if !t.servesAny(false) || t.checkQuorum() != nil {
		return store.Diagnosis{}
	}
	if outage := t.describeOutage(); outage != "" {
		return store.Diagnosis{Partial: outage}
	}
	return store.Diagnosis{Partial: t.describeSymptoms(), Unsafe: t.describeRisk()}
}

// describeOutage says how many vBuckets are unavailable, and why. It returns "" if none is.
func (t *topology) describeOutage() string {
	var unreadable, unwritable int
	var causes []string
	for _, chain := range t.chains {
		if t.serves(chain, true) {
			continue
		}
		unwritable++
		if !t.serves(chain, false) {
			unreadable++
		}
		if cause := t.cause(chain).Error(); !slices.Contains(causes, cause) {
			causes = append(causes, cause)
		}
	}
	if unwritable == 0 {
		return ""
	}
	text := fmt.Sprintf("writes fail on %d of Couchbase's %d vBuckets", unwritable, len(t.chains))
	if unreadable > 0 {
		text += fmt.Sprintf(", and reads on %d", unreadable)
	}
	return text + ", because " + strings.Join(causes, "; ")
}

// describeSymptoms names the servers on which operations keep failing, and why. It returns "" if there is none.
func (t *topology) describeSymptoms() string {
	var servers, causes []string
	for i, state := range t.states {
		recent := state.recentSymptom()
		if recent == nil || recent.last.Sub(recent.first) < minSymptomTime && !state.stalled.Load() {
			continue
		}
		servers = append(servers, t.servers[i])
		if !slices.Contains(causes, recent.cause) {
			causes = append(causes, recent.cause)
		}
	}
	if len(servers) == 0 {
		return ""
	}
	return fmt.Sprintf("requests to %s fail, because %s", strings.Join(servers, ", "), strings.Join(causes, "; "))
}

// describeRisk says how the bucket's setup puts data or writes at risk, or returns "".
func (t *topology) describeRisk() string {
	const advice = replicaAdvice + ", and rebalance"
	for _, chain := range t.chains {
		switch existing, _ := t.copies(chain); {
		case len(t.servers) == 1, existing > majority(chain):
		case len(chain) == 1:
			return "a failover would lose sessions, because the Couchbase bucket has no replicas: " + advice
		case len(chain) == 2:
			return "writes would stop after a failover, because the Couchbase bucket has one replica: " + advice
		default:
			return "writes would stop after a failover, because the Couchbase bucket lacks some of its replicas: " +
				"rebalance with three or more servers"
		}
	}
	return ""
}
