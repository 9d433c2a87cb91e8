package embedded

import (
	"sync"
	"sync/atomic"
	"time"

	"klatch/store/internal/remote"
)

// role is how a node uses the store.
//
//	client ⇄ serving → restarting → serving or client
type role uint8

const (
	// client uses the members on other nodes, if it reaches any. A local member may be starting.
	client role = iota
	// serving uses the local member, which has caught up.
	serving
	// restarting lasts from the decision to load new secrets until the node serves again, or is a client.
	restarting
)

// fitness says whether a node can run a member. It only gets worse, except that a suspended member resumes, and that
// moving corrupt data aside makes the node fit.
type fitness uint8

const (
	fit fitness = iota
	// suspended stops the member for a while, because its disk is full or slow.
	suspended
	// failed follows a fatal error of etcd. That member still locks its files, so the process must restart.
	failed
	// corrupted keeps the node from using its data until the other members have a quorum.
	corrupted
)

// shutdown is how far a node has got in leaving. It never goes back.
type shutdown uint8

const (
	staying shutdown = iota
	// leaving follows BeginLeave: the node drains, and takes on no new duty.
	leaving
	// stopping follows Leave: the node hands its member over.
	stopping
)

// standing is a node's part in the store at one moment.
type standing struct {
	role   role
	member *member // nil unless the local member has caught up, and still runs

	catchingUp      uint64    // ID of a member that has started, and does not serve yet; see remote.State
	catchingUpUntil time.Time // when the node stops reporting that ID

	fitness    fitness
	corruption string // why the data is unusable, and the remedy; set only if fitness is corrupted

	shutdown     shutdown
	leavingSince time.Time

	data localData
}

// localData describes the data in a node's directory. It is zero if there is none.
type localData struct {
	saved    uint64 // ID of the member that has written it
	served   uint64 // ID of the member that has served it since Open; 0 if none
	revision int64  // as of the time when the member started
	log      remote.Log
}

// tracker holds a node's standing, and has all of its transitions. The zero value is a fit client without data. It is
// safe for concurrent use.
type tracker struct {
	mu      sync.Mutex // serializes the transitions
	current atomic.Pointer[standing]
}

// get returns the current standing.
func (p *tracker) get() standing {
	if current := p.current.Load(); current != nil {
		return *current
	}
	return standing{}
}

func (p *tracker) change(apply func(*standing)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	next := p.get()
	apply(&next)
	p.current.Store(&next)
}

// catchUp reports that the member with the given ID is alive, or none if id is 0. The time limit lets the leader
// replace a learner that never receives the data.
func (p *tracker) catchUp(id uint64) {
	p.change(func(s *standing) { s.catchingUp, s.catchingUpUntil = id, time.Now().Add(catchUpGrace) })
}

// serve is called when m has caught up.
func (p *tracker) serve(m *member) {
	revision := m.revision(p.get().data.revision)
	p.change(func(s *standing) {
		s.role, s.member = serving, m
		s.data.served, s.data.revision = m.id(), revision
	})
}

// restart is called when the serving member must load new secrets.
func (p *tracker) restart() { p.change(func(s *standing) { s.role = restarting }) }

// stopServing is called before the member stops.
func (p *tracker) stopServing() {
	p.change(func(s *standing) {
		s.member = nil
		if s.role == serving {
			s.role = client
		}
	})
}

// becomeClient ends a restart after which no member has started.
func (p *tracker) becomeClient() { p.change(func(s *standing) { s.role = client }) }

// worsen sets the fitness, unless it is worse already. corruption is empty except for corrupted.
func (p *tracker) worsen(to fitness, corruption string) {
	p.change(func(s *standing) {
		if to >= s.fitness {
			s.fitness, s.corruption = to, corruption
		}
	})
}

// recoverFrom makes the node fit, if its fitness is from.
func (p *tracker) recoverFrom(from fitness) {
	p.change(func(s *standing) {
		if s.fitness == from {
			s.fitness, s.corruption = fit, ""
		}
	})
}

// shutDown advances the shutdown, unless it is further already.
func (p *tracker) shutDown(to shutdown) {
	p.change(func(s *standing) {
		if s.shutdown == staying {
			s.leavingSince = time.Now()
		}
		s.shutdown = max(s.shutdown, to)
	})
}

// setData records what the directory holds.
func (p *tracker) setData(data localData) { p.change(func(s *standing) { s.data = data }) }

// stopWaiting is called when the node no longer waits for the others before it uses its data.
func (p *tracker) stopWaiting() { p.change(func(s *standing) { s.data.log.Waiting = false }) }

// forgetLog is called when the data cannot be read, so that no peer waits for this node's log.
func (p *tracker) forgetLog() { p.change(func(s *standing) { s.data.log = remote.Log{} }) }
