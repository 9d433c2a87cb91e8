package redis

import (
	"fmt"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gomodule/redigo/redis"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"klatch/cluster"
	"klatch/internal/module"
	"klatch/internal/node"
	"klatch/internal/testkit"
	"klatch/internal/testkit/fake"
	"klatch/internal/testkit/moduletest"
	"klatch/internal/testkit/netsim"
	"klatch/internal/testkit/simstore"
	"klatch/server"
	"klatch/store/memory"
)

// site runs whole nodes on a simulated network and one store, in virtual time.
type site struct {
	t       *testing.T
	network *netsim.Network
	store   *memory.Store
	logger  *zap.Logger
	logs    *observer.ObservedLogs

	// These apply to the nodes that start next.
	skew    time.Duration // positive is ahead
	modules []server.Module

	nearBytes uint64 // if set, the size of the near cache of the nodes that start next
}

// oneWay is the latency of a healthy network.
const oneWay = time.Millisecond

func onSite(t *testing.T, seed uint64, test func(*testing.T, *site)) {
	t.Helper()
	t.Chdir(t.TempDir())
	synctest.Test(t, func(t *testing.T) {
		core, logs := observer.New(zap.DebugLevel)
		s := &site{
			t: t, store: memory.New(memory.Options{}), logger: zap.New(core), logs: logs,
			network: netsim.New(netsim.Options{Seed: seed, Conditions: netsim.Conditions{Delay: oneWay}}),
		}
		t.Cleanup(func() {
			s.network.Close()
			time.Sleep(time.Minute) // memberlist does not wait for its goroutines
			s.store.Close()
		})
		test(t, s)
	})
}

// link is one node's connection to the site's store.
type link struct{ *fake.Store }

func (*link) Close() error { return nil }

// role says how much of the module a node has.
type role int

const (
	serving  role = iota // klatch serve --redis
	portless             // klatch serve
	plain                // a Go program
)

// member is one incarnation of a node.
type member struct {
	*node.Node
	*link
	t      *testing.T
	port   *port // not started on a plain node
	server *server.Server
	pipes  *moduletest.Pipes
}

// only returns a module that always creates p.
func only(p *port) server.Module {
	return func() module.Module { return p }
}

// start starts a node with settings of the form key=value.
func (s *site) start(number int, r role, assignments ...string) *member {
	s.t.Helper()
	m := &member{t: s.t, link: &link{fake.NewStore(s.store)}, port: new(port), pipes: moduletest.NewPipes()}
	texts := map[string]string{
		"store.url": simstore.URL(s.t, m.link), "name": fmt.Sprint("n", number), "http": "", "admin": "",
		"memory": "256MiB", "drain-grace": "0s",
	}
	for _, assignment := range assignments {
		key, value, _ := strings.Cut(assignment, "=")
		texts[key] = value
	}
	modules := slices.Clone(s.modules)
	if r == serving {
		texts["redis.listen"] = "127.0.0.1:0" // other settings need it
		modules = append(modules, m.pipes.Module())
	}
	if r != plain {
		modules = append(modules, only(m.port))
	}
	m.server = server.New(server.Options{Modules: modules})
	servers := node.ServersOf(m.server)
	cfg, err := servers.Schema().Parse(texts)
	must(s.t, err)
	if s.nearBytes > 0 {
		cfg.Near.MaxBytes = s.nearBytes
		cfg.InUseBytes = int64(s.nearBytes / 2)
	}
	skew := s.skew
	cfg.Now = func() time.Time { return time.Now().Add(skew) }
	cfg.Transport, err = s.network.Transport(netsim.Addr(number))
	must(s.t, err)
	m.Node, err = node.Start(s.t.Context(), cfg, servers, "test", s.logger)
	must(s.t, err)
	s.t.Cleanup(m.stop)
	return m
}

func (m *member) stop() { _ = m.Node.Close() } // may fail under faults

// await waits until the nodes know each other to be ready, and have had time to connect their streams.
func (s *site) await(all ...*member) {
	s.t.Helper()
	testkit.WaitFor(s.t, 2*time.Minute, "a whole cluster", func() bool {
		return !slices.ContainsFunc(all, func(m *member) bool { return len(cluster.Ready(m.Peers())) != len(all) })
	})
	time.Sleep(cluster.MaxLag)
}

// alone starts a cluster of one node that serves Redis clients.
func (s *site) alone(assignments ...string) *member {
	s.t.Helper()
	m := s.start(1, serving, assignments...)
	s.await(m)
	return m
}

func (m *member) metrics() string {
	w := httptest.NewRecorder()
	m.server.Metrics().ServeHTTP(w, httptest.NewRequest("GET", "/", nil))
	return w.Body.String()
}

// client is a connection to a node.
type client struct {
	redis.Conn
	t *testing.T
}

func (m *member) connect() client {
	conn := redis.NewConn(m.pipes.Dial(), time.Minute, time.Minute)
	m.t.Cleanup(func() { conn.Close() })
	return client{conn, m.t}
}

// show formats a reply, with a minus sign before an error.
func show(reply any, err error) string {
	if err != nil {
		return "-" + err.Error()
	}
	switch reply := reply.(type) {
	case []byte:
		return string(reply)
	case []any:
		var parts []string
		for _, part := range reply {
			parts = append(parts, show(part, nil))
		}
		return strings.Join(parts, " ")
	}
	return fmt.Sprint(reply)
}

func (c client) do(command string) string {
	words := strings.Fields(command)
	return show(c.Do(words[0], redis.Args{}.AddFlat(words[1:])...))
}

// expect requires the reply want or, for an error, a reply that starts with it.
func (c client) expect(command, want string) {
	c.t.Helper()
	if got := c.do(command); got != want && (want[0] != '-' || !strings.HasPrefix(got, want)) {
		c.t.Errorf("%.60s = %q, want %q", command, got, want)
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
