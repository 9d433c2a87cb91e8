//go:build e2e && linux

package applications

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"klatch/internal/testkit"
	"klatch/internal/testkit/netns"
	"klatch/internal/testkit/pgtest"
	"klatch/internal/testkit/testcluster"
)

// TestCaches checks the promise of the clients' caches: a request that begins after an invalidation or a write has
// succeeded never gets the old value. To add a client, give its application the routes below /cache in doc.go, and list
// it here.
func TestCaches(t *testing.T) {
	for _, application := range []Application{springMVCCaches, webFluxCaches, Express, Django, FastAPI} {
		t.Run(application.Name, func(t *testing.T) {
			for _, race := range storiesOf(application, cacheRaces, writeStories) {
				t.Run(race.name, func(t *testing.T) { race.run(t, startCacheSite(t, application, 3, proxied)) })
			}
			if offers(application, opSet) {
				t.Run("FirstMissWithoutGossip", func(t *testing.T) {
					testFirstMissWithoutGossip(t, startCacheSite(t, application, 3, firstDirect))
				})
			}
			for seed := *cacheSeed; seed < *cacheSeed+*cacheRuns; seed++ {
				for _, nodes := range []int{3, 5} {
					t.Run(fmt.Sprintf("History-%d-nodes-%d", nodes, seed), func(t *testing.T) {
						testCacheHistory(t, startCacheSite(t, application, nodes, firstDirect), seed)
					})
					if offers(application, opSet) {
						t.Run(fmt.Sprintf("Registers-%d-nodes-%d", nodes, seed), func(t *testing.T) {
							testRegisters(t, startCacheSite(t, application, nodes, firstDirect), seed)
						})
					}
				}
				t.Run(fmt.Sprint("GossipOff-", seed), func(t *testing.T) {
					testGossipOff(t, startCacheSite(t, application, 3, firstDirect), seed)
				})
			}
		})
	}
}

// storiesOf returns the stories of reads, and those of writes if the application can write.
func storiesOf(application Application, reads, writes []cacheRace) []cacheRace {
	if !offers(application, opSet) {
		return reads
	}
	return slices.Concat(reads, writes)
}

// cacheSite is two servers of an application, some nodes and PostgreSQL.
type cacheSite struct {
	*cluster
	application Application
	network     *network // between the servers and the nodes
	servers     [2]atomic.Pointer[cacheServer]
	shop        *catalog

	inboxes  sync.Map     // from the ID of a request or command to its chan message
	lastID   atomic.Int64 // of requests, commands, loads and unused keys
	usedRows atomic.Int64
}

// cacheServer is one run of a server.
type cacheServer struct {
	*Server
	env    []string
	killed atomic.Bool // is set before the kill, which excuses the requests that fail
}

// browser returns a visitor of the server, with the cookies of a session.
func (s *cacheServer) browser(t *testing.T, session []*http.Cookie) browser {
	b := (&site{url: "http://" + s.Address}).browser(t)
	b.jar.SetCookies(&url.URL{Scheme: "http", Host: s.Address}, session)
	return b
}

// wiring is how the servers of a site reach its nodes.
type wiring int

const (
	proxied     wiring = iota // both go through the site's network
	firstDirect               // the first connects as in production, and the second goes through the network
	ownNode                   // each knows only one node, as if on its own host
)

func startCacheSite(t *testing.T, application Application, nodes int, wires wiring) *cacheSite {
	c := &cluster{postgres: startPostgres(t), size: nodes}
	c.start(t)
	c.waitForBackup(t)
	return startCacheSiteOn(t, c, application, wires, "")
}

// startCacheSiteOn is like startCacheSite for nodes that are running. For checkout, see [Server].
func startCacheSiteOn(t *testing.T, c *cluster, application Application, wires wiring, checkout string) *cacheSite {
	s := &cacheSite{cluster: c, application: application, shop: newCatalog()}
	s.usedRows.Store(historyRows)
	var nodes testcluster.Cluster
	var urls []string
	for _, m := range s.started {
		nodes = append(nodes, m.Node)
		urls = append(urls, "http://"+m.API)
		t.Cleanup(func() { m.Kill() }) // all before the first graceful shutdown, which would take seconds
	}
	s.network = startNetwork(t, nodes)

	for i := range s.servers {
		server := &Server{Name: fmt.Sprint("server", i), Address: testkit.ReserveAddress(t), Checkout: checkout}
		gate := httptest.NewUnstartedServer(http.HandlerFunc(s.serveMessage))
		env := []string{"CACHES=" + products + "," + pages, "KLATCH_TOKEN=" + s.token, javaOptions}
		if wires == ownNode || (wires == firstDirect && i == 0) {
			server.Namespace = s.bridge
			server.Address = fmt.Sprint(s.bridge.Address(netns.BridgeHost), ":", 8100+i)
			gate.Listener.Close()
			gate.Listener = s.listen(t)
		}
		switch {
		case wires == ownNode:
			env = append(env, "KLATCH_NODES="+urls[i], "KLATCH_DISCOVERY=false")
		case server.Namespace != nil:
			env = append(env, "KLATCH_NODES="+strings.Join(urls, ","))
		default:
			env = append(env, "KLATCH_NODES="+s.network.urls(), "KLATCH_CA="+s.network.ca.File)
			env = append(env, "KLATCH_DISCOVERY=false") // the nodes' own addresses would bypass the network
		}
		gate.Start()
		t.Cleanup(gate.Close)
		s.startServer(t, i, *server, append(env, "GATE="+gate.URL))
	}
	s.waitUntilCaching(t)
	return s
}

func (s *cacheSite) startServer(t *testing.T, index int, server Server, env []string) {
	s.application.StartServer(t, &server, env...)
	s.servers[index].Store(&cacheServer{Server: &server, env: env})
}

// crashServer kills a server, and starts it again.
func (s *cacheSite) crashServer(t *testing.T, index int) {
	old := s.servers[index].Load()
	old.killed.Store(true)
	old.Kill()
	s.startServer(t, index, *old.Server, old.env)
}

// newRow returns a row that nobody has used, and whose pages show no row that anybody has used.
func (s *cacheSite) newRow() int { return int(s.usedRows.Add(2)) }

// waitUntilCaching waits until the nodes are in sync, and each server can invalidate, and gets what the other has
// loaded.
func (s *cacheSite) waitUntilCaching(t *testing.T) {
	t.Helper()
	s.waitForMetric(t, 1, "klatch_bus_in_sync")
	for server := range s.servers {
		testcluster.Eventually(t, func() error {
			row := s.newRow()
			if err := s.change(t, server, row, byKey); err != nil {
				return err
			}
			s.read(t, server, product(row))
			if s.read(t, 1-server, product(row)) > 0 {
				return errors.New("both servers have loaded a value, want one load")
			}
			return nil
		})
	}
}

// The roles of the nodes, as their metrics name them.
const (
	leader      = "leader"
	backup      = "backup"
	plainMember = "member"
)

// waitForBackup waits until each running node has a role, and two nodes hold the written values. The cluster then
// tolerates a fault. It returns the nodes by role.
func (c *cluster) waitForBackup(t *testing.T) (nodes map[string][]*member) {
	t.Helper()
	testcluster.Eventually(t, func() error {
		nodes = map[string][]*member{}
		for _, m := range c.running() {
			metrics, err := c.get(m, "/metrics")
			if err != nil {
				return err
			}
			roles := slices.DeleteFunc([]string{leader, backup, plainMember}, func(role string) bool {
				return testcluster.Metric(t, metrics, "klatch_application_cache_role", `role="`+role+`"`) == 0
			})
			copies := testcluster.Metric(t, metrics, "klatch_application_cache_copies")
			if len(roles) != 1 || copies != 2 {
				return fmt.Errorf("%s has the roles %v and %v copies, want one role and 2", m.Name, roles, copies)
			}
			nodes[roles[0]] = append(nodes[roles[0]], m)
		}
		if len(nodes[leader]) != 1 || len(nodes[backup]) != 1 {
			return fmt.Errorf("%d leaders and %d backups, want one each", len(nodes[leader]), len(nodes[backup]))
		}
		return nil
	})
	return nodes
}

// withRole returns the oldest node that has a role.
func (c *cluster) withRole(t *testing.T, role string) *member {
	t.Helper()
	return c.waitForBackup(t)[role][0]
}

// settle waits until the site has recovered from a fault, and tolerates the next one.
func (s *cacheSite) settle(t *testing.T) {
	t.Helper()
	s.waitForBackup(t)
	s.waitUntilCaching(t)
	s.waitForBackup(t) // a node that has been paused may at first report its former role
}

// partition drops the packets between some nodes and all others, until heal is called. The servers and the store still
// reach all nodes.
func (s *cacheSite) partition(t *testing.T, side ...*member) (heal func()) {
	var ips []string
	for _, m := range s.started {
		if !slices.Contains(side, m) {
			ips = append(ips, m.ip)
		}
	}
	const rules = `table inet faults {
		chain input { type filter hook input priority 0; ip saddr { %[1]s } drop; }
		chain output { type filter hook output priority 0; ip daddr { %[1]s } drop; }
	}`
	for _, m := range side {
		m.Namespace.(*netns.Namespace).Command(t, fmt.Sprintf(rules, strings.Join(ips, ", ")), "nft", "-f", "-")
	}
	return func() {
		for _, m := range side {
			m.Namespace.(*netns.Namespace).Command(t, "", "nft", "delete table inet faults")
		}
	}
}

// disconnectStore makes the store calls of some nodes fail, until reconnect is called.
func disconnectStore(nodes ...*member) (reconnect func()) {
	cause := func(fault pgtest.Fault) {
		for _, m := range nodes {
			m.storeLink.Cause(fault, 1)
		}
	}
	cause(pgtest.CloseBefore)
	return func() { cause(pgtest.None) }
}

// backUp runs klatch store backup. The function that it returns restores that backup while the nodes are running.
func (s *cacheSite) backUp(t *testing.T) (restore func()) {
	file := filepath.Join(t.TempDir(), "backup")
	s.klatch("store", "backup", file)
	return func() {
		s.started[0].Run("store", "restore", "--replace", file, "--save-to", file+".replaced",
			"--store", s.postgres.URL(s.database), "--store.user", s.database)
	}
}

// copyStore copies the files of the database. The function that it returns puts the copy back.
func (s *cacheSite) copyStore(t *testing.T) (putBack func()) {
	run := func(statements ...string) {
		for _, statement := range statements {
			_, err := s.postgres.Exec("postgres", strings.ReplaceAll(statement, "$db", s.database))
			check(t, err)
		}
	}
	run("ALTER DATABASE $db ALLOW_CONNECTIONS false",
		"SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = '$db'",
		"CREATE DATABASE older TEMPLATE $db OWNER $db STRATEGY FILE_COPY",
		"ALTER DATABASE $db ALLOW_CONNECTIONS true")
	return func() { run("DROP DATABASE $db WITH (FORCE)", "ALTER DATABASE older RENAME TO $db") }
}

// copyStoreUnnoticed is like copyStore, but the copy is put back between a crash of all nodes and their start. No node
// can notice that rollback, so they may issue the lost epochs again, for other invalidations.
func (s *cacheSite) copyStoreUnnoticed(t *testing.T) (putBack func()) {
	replace := s.copyStore(t)
	return func() {
		for _, m := range s.started {
			m.Kill()
		}
		replace()
		for _, m := range s.started {
			m.Restart()
		}
		for _, m := range s.started {
			s.waitReady(t, m)
		}
	}
}

// maxCheckScopes is how many invalidated keys a check can list.
const maxCheckScopes = 16384

// flood invalidates more unused keys than a check can list.
func (s *cacheSite) flood(t *testing.T, server int) {
	const batch = 500
	for range maxCheckScopes/batch + 1 {
		testcluster.Eventually(t, func() error {
			h := s.begin(t, server, inRequest)
			defer h.end()
			return h.invalidateUnused(batch)
		})
	}
}
