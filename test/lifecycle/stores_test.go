//go:build e2e && linux

package lifecycle

import (
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"klatch/internal/secret"
	"klatch/internal/testkit"
	"klatch/internal/testkit/netns"
	"klatch/internal/testkit/pgtest"
	"klatch/test/etcdtest"
)

// storeKind is a set of stores.
type storeKind uint8

const (
	onCluster storeKind = 1 << iota
	onPostgres
	onSQLite
	onCouchbase
	onEtcd
)

func (k storeKind) String() string {
	names := map[storeKind]string{
		onCluster: "cluster", onPostgres: "postgres", onSQLite: "sqlite", onCouchbase: "couchbase", onEtcd: "etcd",
	}
	return names[k]
}

// database is a site's store.
type database interface {
	// connect makes the store reachable from a new machine.
	connect(*machine)
	// flags returns the flags that select the store on the machine.
	flags(*machine) []string
}

func startDatabase(s *site) database {
	switch s.kind {
	case onPostgres:
		return startPostgres(s)
	case onSQLite:
		return &sqlite{newDisk(s, true)}
	case onCouchbase:
		return startCouchbase(s)
	case onEtcd:
		return startEtcd(s)
	}
	return embedded{}
}

// embedded is the embedded store, which keeps its data on the servers' disks.
type embedded struct{}

func (embedded) connect(*machine)          {}
func (embedded) flags(m *machine) []string { return []string{"--store=cluster:" + m.data()} }

// raftState is the etcd member state that a node reports to its peers.
type raftState struct {
	Cluster        uint64
	Member, Leader uint64
	Peers          []struct {
		Name    string
		Learner bool
	}
}

func (s *site) raftState(m *machine) (state raftState, err error) {
	config, err := secret.TLS([]secret.Secret{s.secret})
	if err != nil {
		return state, err
	}
	transport := &http.Transport{DialContext: netns.Dial, TLSClientConfig: config, DisableKeepAlives: true}
	got, err := (&http.Client{Transport: transport, Timeout: probeTimeout}).Get("https://" + m.ip + gossipPort +
		"/klatch/state")
	if err != nil {
		return state, err
	}
	defer got.Body.Close()
	return state, json.NewDecoder(got.Body).Decode(&state)
}

// awaitTolerance waits until the embedded store can tolerate the loss of any one node, a state that it must reach
// unaided with three or more servers. It returns the running voters, leader first. Other stores have none.
func (s *site) awaitTolerance() (voters []*machine) {
	s.t.Helper()
	if s.kind != onCluster {
		return nil
	}
	s.await("the store to tolerate a failure", func() error {
		states := map[*machine]raftState{}
		var leader *machine
		for _, m := range s.servers() {
			state, err := s.raftState(m)
			if err != nil {
				return err
			}
			if states[m] = state; state.Member != 0 && state.Member == state.Leader {
				leader = m
			}
		}
		if leader == nil {
			return errors.New("no leader")
		}
		voters = []*machine{leader}
		configured := 0
		for _, peer := range states[leader].Peers {
			if !peer.Learner {
				configured++
				voters = append(voters, s.filter(func(m *machine) bool {
					return m != leader && m.name == peer.Name && states[m].Leader == states[leader].Member
				})...)
			}
		}
		if len(voters)-1 <= configured/2 {
			return fmt.Errorf("running voters are %v of %+v", voters, states[leader].Peers)
		}
		return nil
	})
	return voters
}

// sqlite is a file that all machines share, as containers on one host do.
type sqlite struct{ disk *disk }

func (*sqlite) connect(*machine)           {}
func (db *sqlite) path() string            { return filepath.Join(db.disk.dir, "klatch.db") }
func (db *sqlite) flags(*machine) []string { return []string{"--store=sqlite:" + db.path()} }

// etcd is one external etcd server.
type etcd struct {
	site    *site
	address string
}

func startEtcd(s *site) *etcd {
	db := &etcd{site: s, address: testkit.ReserveAddress(s.t)}
	dir := s.t.TempDir()
	etcdtest.At(s.t, db.address)(dir)
	return db
}

func (db *etcd) connect(m *machine) {
	relay(db.site, m, "127.0.0.1:2379", func() (net.Conn, error) { return net.Dial("tcp", db.address) })
}

func (*etcd) flags(*machine) []string { return []string{"--store=etcd://127.0.0.1:2379"} }

// postgres is a primary with a synchronous standby. Each machine reaches them through two loopback ports.
type postgres struct {
	site    *site
	name    string // database and owner name
	servers [2]atomic.Pointer[pgtest.Server]
	lead    int // index of the primary
}

func startPostgres(s *site) *postgres {
	pgtest.Require(s.t)
	db := &postgres{site: s}
	primary, err := pgtest.Start("wal_keep_size = 64MB")
	s.check(err)
	s.t.Cleanup(primary.Close)
	db.servers[0].Store(primary)
	_, db.name, err = primary.Database()
	s.check(err)
	db.replaceStandby()
	db.setSynchronous(true)
	return db
}

func (db *postgres) primary() *pgtest.Server { return db.servers[db.lead].Load() }
func (db *postgres) standby() *pgtest.Server { return db.servers[1-db.lead].Load() }

func (db *postgres) exec(sql string) string {
	db.site.t.Helper()
	result, err := db.primary().Exec("postgres", sql)
	db.site.check(err)
	return result
}

func (db *postgres) replaceStandby() {
	if old := db.standby(); old != nil {
		old.Close()
	}
	standby, err := db.primary().Standby()
	db.site.check(err)
	db.site.t.Cleanup(standby.Close)
	db.servers[1-db.lead].Store(standby)
}

// copyFor returns an independent copy of the database for another site.
func (db *postgres) copyFor(s *site) *postgres {
	server, err := db.standby().Standby()
	s.check(err)
	s.t.Cleanup(server.Close)
	copied := &postgres{site: s, name: db.name}
	for i := range copied.servers {
		copied.servers[i].Store(server)
	}
	copied.exec("SELECT pg_promote()")
	return copied
}

// setSynchronous switches between synchronous and asynchronous replication, and waits until the standby has caught up.
func (db *postgres) setSynchronous(on bool) {
	names, want := "", "async"
	if on {
		names, want = "*", "sync"
	}
	db.exec("ALTER SYSTEM SET synchronous_standby_names = '" + names + "'")
	db.exec("SELECT pg_reload_conf()")
	query := "SELECT sync_state FROM pg_stat_replication WHERE flush_lsn >= '" +
		db.exec("SELECT pg_current_wal_lsn()") + "'"
	db.site.await("the standby to catch up", func() error {
		if got := db.exec(query); got != want {
			return fmt.Errorf("sync_state = %q, want %q", got, want)
		}
		return nil
	})
}

// failOver kills the primary, promotes the standby, which may be stopped, and builds a new synchronous standby.
func (db *postgres) failOver(standbyStopped bool) {
	db.site.logf("kill the primary and promote the standby")
	db.primary().Stop()
	if standbyStopped {
		db.site.check(db.standby().Restart())
	}
	db.lead = 1 - db.lead
	db.exec("SELECT pg_promote()")
	db.replaceStandby()
	db.setSynchronous(true)
}

func (db *postgres) connect(m *machine) {
	for i := range db.servers {
		relay(db.site, m, fmt.Sprint("127.0.0.1:", 5432+i), func() (net.Conn, error) {
			address, err := url.Parse(db.servers[i].Load().URL(db.name))
			if err != nil {
				return nil, err
			}
			return net.Dial("unix", filepath.Join(address.Query().Get("host"), ".s.PGSQL.5432"))
		})
	}
}

func (db *postgres) url() string {
	return "postgres://127.0.0.1:5432,127.0.0.1:5433/" + db.name + "?sslmode=disable"
}

func (db *postgres) flags(*machine) []string {
	return []string{"--store=" + db.url(), "--store.user=" + db.name}
}

// storePorts returns the ports of the relays through which machines reach a database, as an nftables set.
func (s *site) storePorts() string {
	ports := []string{"2379", "5432", "5433"}
	if db, ok := s.database.(*couchbase); ok {
		for _, address := range db.Addresses {
			ports = append(ports, strings.TrimPrefix(address, "127.0.0.1:"))
		}
	}
	return "{ " + strings.Join(slices.Compact(ports), ", ") + " }"
}

// relay listens on address inside a machine's namespace and forwards connections until the test ends.
func relay(s *site, m *machine, address string, dial func() (net.Conn, error)) {
	var listener net.Listener
	s.check(m.net.Do(func() (err error) {
		listener, err = net.Listen("tcp", address)
		return err
	}))
	testkit.Relay(s.t, listener, dial, func() time.Duration { return s.storeDelay })
}
