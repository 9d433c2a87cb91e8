package couchbase

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/couchbase/gocbcore/v10"
	"go.uber.org/zap"

	"klatch/internal/clock"
	"klatch/store/couchbase/internal/direct"
)

// gocb keeps a connection that a firewall has forgotten until TCP gives up, after 15 minutes. It has no option for a
// dialer, and no way to close one connection. So the Store looks for silent connections, and replaces the client.

// pingInterval is how often each server is pinged on one of the connections that carry the operations.
const pingInterval = 500 * time.Millisecond

// replaceBrokenClients replaces a client that has a silent connection, or no longer follows the cluster map; see
// [authenticator]. It runs until the store is closed.
func (s *Store) replaceBrokenClients() {
	var retiring sync.WaitGroup
	defer retiring.Wait()
	for clock.Sleep(s.open, pingInterval) == nil {
		old := s.client.Load()
		old.ping(s.opts.KVTimeout)
		server := old.silentServer(s.opts.DurableTimeout)
		mapIsStuck := old.denied.Load() && old.servers.topology().servesAny(false)
		if server == "" && !mapIsStuck {
			continue
		}
		c, err := s.reconnect(s.open, old.servers.topology())
		if err != nil { // the failing operations report the outage
			s.logger.Debug("cannot reconnect", zap.Error(err))
			continue
		}
		c.servers = old.servers
		c.servers.agent.Store(c.agent)
		s.client.Store(c)
		if server != "" {
			s.logger.Warn("reconnected, because a connection was silent although its server is up: check the firewalls",
				zap.String("server", server))
		}
		retiring.Go(func() { s.retire(old) })
	}
}

// retire closes a client that has been replaced, once its operations have ended.
func (s *Store) retire(c *client) {
	time.Sleep(max(s.opts.KVTimeout, s.opts.DurableTimeout))
	_ = c.close() // it is known to be broken
}

// reconnect returns another client for a bucket that has been verified. It starts from the servers of t, because those
// in the URL may have left the cluster.
func (s *Store) reconnect(ctx context.Context, t *topology) (*client, error) {
	ctx, cancel := context.WithTimeout(ctx, s.opts.ConnectTimeout)
	defer cancel()
	return s.newClient(ctx, t.servers, func(c *client, m clusterMap) error {
		return s.onMajority(ctx, m, func(ctx context.Context, conn *direct.Conn, _ int) error {
			_, err := verifyConfig(ctx, conn, c.agent)
			return err
		})
	})
}

// suspects are the connections on which a request has timed out. It is safe for concurrent use.
type suspects struct {
	mu    sync.Mutex
	since map[string]time.Time // by local address
}

// observe takes the result of a request.
func (s *suspects) observe(err error) {
	timeout, ok := errors.AsType[*gocbcore.TimeoutError](err)
	if !ok || timeout.LastDispatchedFrom == "" {
		return
	}
	address := timeout.LastDispatchedFrom
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, known := s.since[address]; !known {
		s.since[address] = time.Now()
	}
}

// ping sends a request to each server, without waiting for the responses.
func (c *client) ping(timeout time.Duration) {
	opts := gocbcore.PingOptions{
		ServiceTypes: []gocbcore.ServiceType{gocbcore.MemdService}, KVDeadline: time.Now().Add(timeout),
	}
	_, _ = c.agent.Ping(opts, func(result *gocbcore.PingResult, err error) { // only timeouts matter
		if err != nil {
			return
		}
		for _, server := range result.Services[gocbcore.MemdService] {
			c.suspects.observe(server.Error)
		}
	})
}

// silentServer returns a server that has been up for limit, during which a suspect has received nothing from it. It
// returns "" if there is none, and clears the suspects that are closed or have received something.
func (c *client) silentServer(limit time.Duration) (address string) {
	report, err := c.agent.Diagnostics(gocbcore.DiagnosticsOptions{})
	if err != nil {
		return ""
	}
	t := c.servers.topology()
	c.suspects.mu.Lock()
	defer c.suspects.mu.Unlock()
	remaining := map[string]time.Time{}
	for _, conn := range report.MemdConns {
		since, suspected := c.suspects.since[conn.LocalAddr]
		if !suspected || conn.LastActivity.After(since) {
			continue
		}
		server := slices.Index(t.servers, conn.RemoteAddr)
		if server < 0 || !t.states[server].isUp() {
			since = time.Now()
		}
		if time.Since(since) >= limit {
			address = conn.RemoteAddr
		}
		remaining[conn.LocalAddr] = since
	}
	c.suspects.since = remaining
	return address
}
