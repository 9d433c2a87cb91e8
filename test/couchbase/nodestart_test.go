package couchbase

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"klatch"
	klatchcluster "klatch/cluster"
	"klatch/internal/membership/identity"
	"klatch/internal/testkit"
	"klatch/proto"
	"klatch/session"
	"klatch/test/couchbase/cbnode"
)

// site is three servers with a running node.
type site struct {
	*testing.T
	servers *cbnode.Cluster
	victim  *cbnode.Server // the test crashes it
	peer    *klatch.Node
	names   int // that have been tried
}

func startSite(t *testing.T, vbuckets, replicas int, victim func(*cbnode.Cluster) *cbnode.Server) *site {
	s := &site{T: t, servers: startNode(t, cbnode.Options{
		Servers: 3, Replicas: replicas, VBuckets: vbuckets, Collections: []string{"klatch.records"},
	})}
	s.victim = victim(s.servers)
	// In a new store, a listed node without a record would be a sign that the store has been emptied.
	driver := open(t, options(t, s.servers, slowMachine+inCollection))
	_, err := identity.Ensure(t.Context(), driver, identity.NewID(identity.Restored))
	noError(t, err)
	closeStore(t, driver)
	s.peer, _ = s.start(s.name(false), "127.0.0.1:0")
	testkit.WaitFor(t, maxWait, "a ready peer", s.peer.Ready)
	return s
}

// name returns a new name for a node, whose record is on the victim or is not.
func (s *site) name(onVictim bool) string {
	for {
		s.names++
		name := fmt.Sprint("n", s.names)
		if s.victimHas(proto.NodeKey(proto.DefaultTenant, name)) == onVictim {
			return name
		}
	}
}

func (s *site) victimHas(key proto.Key) bool { return s.servers.Active(key.Wire()) == s.victim }

func (s *site) start(name, gossip string) (node *klatch.Node, logPath string) {
	log, err := os.Create(writeFile(s.T, nil))
	noError(s.T, err)
	url := strings.Replace(s.servers.URL(), "://", "://Administrator:password@", 1)
	node, err = klatch.Open(klatch.Config{
		Application: "default",
		Name:        name, Gossip: gossip, Store: url + "?start-wait=20s" + inCollection,
		Logger: slog.New(slog.NewTextHandler(log, nil)),
	})
	noError(s.T, err)
	s.Cleanup(func() {
		_ = node.Close() // it may fail while a server is down
		log.Close()
		if text, _ := os.ReadFile(log.Name()); s.Failed() {
			s.Logf("the log of %s:\n%s", name, text)
		}
	})
	return node, log.Name()
}

// wantWait checks that a node waits for the victim, says so, and becomes ready after the cure.
func (s *site) wantWait(node *klatch.Node, logPath string, cure func()) {
	explanation := regexp.MustCompile("not ready yet.*" + regexp.QuoteMeta(s.victim.Address()))
	testkit.WaitFor(s.T, maxWait, "a log message that names the server", func() bool {
		text, _ := os.ReadFile(logPath)
		return explanation.Match(text)
	})
	if node.Ready() {
		s.Error("the node is ready, want it to wait")
	}
	cure()
	testkit.WaitFor(s.T, maxWait, "a ready node", node.Ready)
}

// wantFinalLogout checks that reader stops serving a cached session that writer has ended.
func (s *site) wantFinalLogout(writer, reader *klatch.Node) {
	var id string
	testkit.Eventually(s.T, maxWait, func() error {
		created, _, err := writer.Sessions().Create(s.Context(), session.Draft{})
		if err == nil {
			id = created.ID()
			_, err = reader.Sessions().Load(s.Context(), id, session.LoadOptions{Passive: true})
		}
		return err
	})
	noError(s.T, writer.Sessions().Delete(s.Context(), id))
	time.Sleep(klatchcluster.MaxLag)
	_, err := reader.Sessions().Load(s.Context(), id, session.LoadOptions{Passive: true})
	if !errors.Is(err, session.ErrNotFound) {
		s.Errorf("Load() on %s after the logout = %v, want ErrNotFound", reader.Name(), err)
	}
}

// The number of vBuckets decides which of the cluster's own records each server has. The server that is down always has
// the records of the new node and of one of its peers.
func TestNodeStartsWhileServerIsDown(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	for _, vbuckets := range []int{128, 1024} {
		for server := range 3 {
			t.Run(fmt.Sprintf("%d vBuckets/server %d", vbuckets, server), func(t *testing.T) {
				t.Parallel()
				s := startSite(t, vbuckets, 2, func(c *cbnode.Cluster) *cbnode.Server { return c.Server(server) })
				other, _ := s.start(s.name(true), "127.0.0.1:0")
				testkit.WaitFor(t, maxWait, "a second ready peer", other.Ready)
				s.victim.Crash()

				node, logPath := s.start(s.name(true), "127.0.0.1:0")
				if s.victimHas(proto.NodeIndexKey(proto.DefaultTenant)) {
					s.wantWait(node, logPath, func() {
						if _, _, err := node.Sessions().Create(t.Context(), session.Draft{}); err == nil {
							t.Error("Create() = nil, want no write from a node that its peers cannot know")
						}
						s.victim.FailOver()
					})
				}
				testkit.WaitFor(t, maxWait, "a ready node", node.Ready)
				s.wantFinalLogout(node, other)
				s.wantFinalLogout(s.peer, node)
				noError(t, node.Close())
			})
		}
	}
}

// serverOfKeys has the list of encryption keys. With 128 vBuckets, it has no other record that a starting node needs.
func serverOfKeys(c *cbnode.Cluster) *cbnode.Server {
	return c.Active(proto.KeysInUseKey(proto.DefaultTenant).Wire())
}

// The new node has neither a record nor gossip, so only the index of nodes tells the peer not to trust its cache.
func TestNodeWithoutRecordOrGossipKeepsStalenessBound(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	s := startSite(t, 128, 2, serverOfKeys)
	s.victim.Crash()
	node, _ := s.start(s.name(true), "off")
	testkit.WaitFor(t, maxWait, "a ready node", node.Ready)
	s.wantFinalLogout(node, s.peer)
	s.wantFinalLogout(s.peer, node)
}

func TestNodeWaitsForRecordsWithoutReplicas(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	for name, victim := range map[string]func(*cbnode.Cluster) *cbnode.Server{
		"keys":     serverOfKeys,
		"store ID": func(c *cbnode.Cluster) *cbnode.Server { return c.Active(identity.Key().Wire()) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := startSite(t, 128, 0, victim)
			s.victim.Stop()
			node, logPath := s.start(s.name(false), "127.0.0.1:0")
			s.wantWait(node, logPath, func() { noError(t, s.victim.Restart()) })
		})
	}
}
