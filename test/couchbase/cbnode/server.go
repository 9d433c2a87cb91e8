package cbnode

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
)

// Phase says how far a server has come in starting.
type Phase int

const (
	down Phase = iota
	// NoBucket accepts connections, but reports that the bucket does not exist.
	NoBucket
	// NoVBuckets has the bucket, but has not yet loaded its vBuckets.
	NoVBuckets
	// WarmingUp reads and deletes documents. It gives a temporary failure for other writes and for missing documents.
	WarmingUp
	// Serving is normal operation.
	Serving
)

// Server is a running or stopped server of a cluster. It is safe for concurrent use.
type Server struct {
	cluster          *Cluster
	index            int
	kvPort, mgmtPort int

	// cluster.mu guards these fields.
	phase        Phase
	crashed      bool
	frozen       chan struct{}    // non-nil until Thaw closes it
	pinnedConfig []byte           // see PinMap
	unmapped     []string         // see Unmap
	stale        map[int]*vbucket // by ID; see Cluster.Partition

	// lifecycle guards running. It is held while the server starts or stops.
	lifecycle sync.Mutex
	running   *incarnation
}

// Address returns the host and port of the data service.
func (s *Server) Address() string { return fmt.Sprintf("%s:%d", loopback, s.kvPort) }

// MgmtAddress returns the host and port of the REST API.
func (s *Server) MgmtAddress() string { return fmt.Sprintf("%s:%d", loopback, s.mgmtPort) }

// Stop closes the listeners and all connections, drops the requests in flight, and persists all writes. It does nothing
// if the server is not running.
func (s *Server) Stop() { s.exit(false) }

// Crash is like Stop, but persists nothing more. What is lost depends on whether Restart or FailOver comes next.
func (s *Server) Crash() { s.exit(true) }

func (s *Server) exit(crashed bool) {
	s.lifecycle.Lock()
	defer s.lifecycle.Unlock()
	if s.running == nil {
		return
	}
	s.running.stop()
	s.running = nil
	s.cluster.update(func() {
		s.phase = down
		s.crashed = crashed
	})
}

// Restart starts a stopped or crashed server, which serves at once.
func (s *Server) Restart() error { return s.RestartIn(Serving) }

// RestartIn starts a stopped or crashed server, which remains in the phase until SetPhase.
func (s *Server) RestartIn(phase Phase) (err error) {
	s.lifecycle.Lock()
	defer s.lifecycle.Unlock()
	if s.running != nil {
		return errors.New("cbnode: the server is already running")
	}
	s.cluster.update(func() {
		s.phase = phase
		for _, v := range s.cluster.vbuckets {
			if v.active() == s {
				s.load(v)
			}
		}
	})
	s.running, err = start(s)
	return err
}

// load reduces a vBucket to what the server finds on its disk. The replicas roll back with it.
func (s *Server) load(v *vbucket) {
	switch {
	case s.cluster.options.Ephemeral:
		v.lose()
	case s.crashed:
		v.takeOver(v.persisted)
	default:
		v.inheritPending()
	}
	v.sync()
}

// SetPhase moves a running server to another phase.
func (s *Server) SetPhase(phase Phase) { s.cluster.update(func() { s.phase = phase }) }

// FailOver removes the server from the cluster map, like a hard failover. Replicas take over its vBuckets, without the
// writes that they have not received. The lost copies stay missing until [Cluster.Rebalance].
func (s *Server) FailOver() {
	c := s.cluster
	c.update(func() {
		if s.partitioned() {
			s.keepVBuckets()
		}
		c.revision++
		c.members = slices.DeleteFunc(c.members, func(member *Server) bool { return member == s })
		for _, v := range c.vbuckets {
			v.dropCopy(s)
		}
	})
}

// PinMap makes the server keep its current cluster map, as if it had lost contact with the cluster manager.
func (s *Server) PinMap() { s.cluster.update(func() { s.pinnedConfig = s.config(true) }) }

// Unmap removes ports, such as "kv", from the server's alternate address. Without any port, it has no such address.
func (s *Server) Unmap(ports ...string) {
	s.cluster.update(func() {
		s.unmapped = ports
		s.cluster.revision++
	})
}

// Disconnect closes all connections to the data service. Clients may reconnect immediately.
func (s *Server) Disconnect() {
	s.lifecycle.Lock()
	defer s.lifecycle.Unlock()
	if s.running != nil {
		s.running.disconnect()
	}
}

// Freeze makes the server hang like a stopped process. Connections stay open, new ones are accepted, and requests and
// replication wait until Thaw. A frozen server can be stopped, and is still frozen after Restart.
func (s *Server) Freeze() {
	s.cluster.update(func() {
		if s.frozen == nil {
			s.frozen = make(chan struct{})
		}
	})
}

// Thaw undoes Freeze and runs the blocked requests.
func (s *Server) Thaw() {
	s.cluster.update(func() {
		if s.frozen != nil {
			close(s.frozen)
			s.frozen = nil
		}
	})
}

// waitThawed blocks while the server is frozen. It reports false if ctx is done.
func (s *Server) waitThawed(ctx context.Context) bool {
	s.cluster.mu.Lock()
	frozen := s.frozen
	s.cluster.mu.Unlock()
	if frozen != nil {
		select {
		case <-frozen:
		case <-ctx.Done():
		}
	}
	return ctx.Err() == nil
}

// reachable reports whether the server, which may be nil, takes part in replication.
func (s *Server) reachable() bool { return s != nil && s.phase >= WarmingUp && s.frozen == nil }
