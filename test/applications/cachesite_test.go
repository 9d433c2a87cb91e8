//go:build e2e && linux

package applications

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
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
				t.Run(race.name, func(t *testing.T) { race.run(t, startCacheSite(t, application, false)) })
			}
			for seed := *cacheSeed; seed < *cacheSeed+*cacheRuns; seed++ {
				t.Run(fmt.Sprint("History-", seed), func(t *testing.T) {
					testCacheHistory(t, startCacheSite(t, application, true), seed)
				})
				if offers(application, opSet) {
					t.Run(fmt.Sprint("Registers-", seed), func(t *testing.T) {
						testRegisters(t, startCacheSite(t, application, true), seed)
					})
				}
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

// cacheSite is two servers of an application, three nodes and PostgreSQL.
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

// startCacheSite starts a site. If direct is set, its first server connects to the nodes as in production, and only the
// second goes through s.network.
func startCacheSite(t *testing.T, application Application, direct bool) *cacheSite {
	c := &cluster{postgres: startPostgres(t)}
	c.start(t)
	return startCacheSiteOn(t, c, application, direct)
}

// startCacheSiteOn is like startCacheSite for nodes that are running.
func startCacheSiteOn(t *testing.T, c *cluster, application Application, direct bool) *cacheSite {
	s := &cacheSite{cluster: c, application: application, shop: newCatalog()}
	s.usedRows.Store(historyRows)
	var nodes testcluster.Cluster
	for _, m := range s.started {
		nodes = append(nodes, m.Node)
		t.Cleanup(func() { m.Kill() }) // all before the first graceful shutdown, which would take seconds
	}
	s.network = startNetwork(t, nodes)

	for i := range s.servers {
		server := &Server{Name: fmt.Sprint("server", i), Address: testkit.ReserveAddress(t)}
		gate := httptest.NewUnstartedServer(http.HandlerFunc(s.serveMessage))
		env := []string{"CACHES=" + products + "," + pages, "KLATCH_TOKEN=" + s.token, javaOptions}
		if direct && i == 0 {
			server.Namespace = s.bridge
			server.Address = s.bridge.Address(netns.BridgeHost) + ":8100"
			gate.Listener.Close()
			gate.Listener = s.listen(t)
			env = append(env, "KLATCH_NODES=http://"+nodes[0].API+",http://"+nodes[1].API+",http://"+nodes[2].API)
		} else {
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

// partition drops the packets between a node and its peers, until heal is called. The servers still reach all nodes.
func (s *cacheSite) partition(t *testing.T, victim *member) (heal func()) {
	var ips []string
	for _, m := range s.started {
		if m != victim {
			ips = append(ips, m.ip)
		}
	}
	const rules = `table inet faults {
		chain input { type filter hook input priority 0; ip saddr { %[1]s } drop; }
		chain output { type filter hook output priority 0; ip daddr { %[1]s } drop; }
	}`
	host := victim.Namespace.(*netns.Namespace)
	host.Command(t, fmt.Sprintf(rules, strings.Join(ips, ", ")), "nft", "-f", "-")
	return func() { host.Command(t, "", "nft", "delete table inet faults") }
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

// copyStore copies the files of the database. The function that it returns kills all nodes, puts the copy back, and
// starts them. No node can notice that rollback, so they issue the lost epochs again, for other invalidations.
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
	return func() {
		for _, m := range s.started {
			m.Kill()
		}
		run("DROP DATABASE $db WITH (FORCE)", "ALTER DATABASE older RENAME TO $db")
		for _, m := range s.started {
			m.Restart()
		}
		for _, m := range s.started {
			s.waitReady(t, m)
		}
	}
}

// compactions returns how often the running nodes have compacted the purge generations.
func (s *cacheSite) compactions(t *testing.T) (count int) {
	for _, m := range s.running() {
		count += int(s.metric(t, m, "klatch_purges_total", `"compacted"`))
	}
	return count
}

// compact invalidates unused keys until the nodes have compacted the purge generations.
func (s *cacheSite) compact(t *testing.T, server int) {
	before := s.compactions(t)
	testcluster.Eventually(t, func() error {
		h := s.begin(t, server, inRequest)
		defer h.end()
		err := h.invalidateUnused(500)
		if s.compactions(t) == before {
			return errors.Join(errors.New("want a compaction"), err)
		}
		return nil
	})
}
