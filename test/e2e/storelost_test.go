//go:build e2e

package e2e

import (
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"klatch/internal/testkit"
	"klatch/internal/testkit/pgtest"
	"klatch/internal/testkit/testcluster"
	"klatch/test/etcdtest"
)

// losable is a store that a test can swap for an empty one and then put back.
type losable struct {
	start         func(n *node)
	lose, putBack func()
	remembered    bool // the nodes have a data directory
}

func startOn(store string, flags ...string) func(*node) {
	return func(n *node) { n.startOn(store, flags...) }
}

func startPostgres(t *testing.T, settings ...string) (server *pgtest.Server, store, database string) {
	pgtest.Require(t)
	server, err := pgtest.Start(settings...)
	check(t, err)
	t.Cleanup(server.Close)
	store, database, err = server.Database()
	check(t, err)
	return server, store, database
}

func losablePostgres(lose, putBack string) func(*testing.T, nodes) losable {
	return func(t *testing.T, all nodes) losable {
		server, store, database := startPostgres(t)
		run := func(sql string) func() {
			return func() {
				_, err := server.Exec(database, "DO $$ BEGIN "+sql+"; END $$")
				check(t, err)
			}
		}
		return losable{start: startOn(store, "--store.user", database), lose: run(lose), putBack: run(putBack)}
	}
}

var losables = map[string]func(t *testing.T, all nodes) losable{
	"sqlite": func(t *testing.T, all nodes) losable {
		file, away := filepath.Join(t.TempDir(), "klatch.db"), filepath.Join(t.TempDir(), "klatch.db")
		return losable{
			start: startOn("sqlite:" + file), remembered: true,
			lose:    func() { check(t, os.Rename(file, away)) },
			putBack: func() { check(t, os.Rename(away, file)) },
		}
	},
	"sqlite directory": func(t *testing.T, all nodes) losable {
		dir, away := filepath.Join(t.TempDir(), "data"), filepath.Join(t.TempDir(), "data")
		return losable{
			start:   startOn("sqlite:" + filepath.Join(dir, "klatch.db")),
			lose:    func() { check(t, os.RemoveAll(away), os.Rename(dir, away)) },
			putBack: func() { check(t, os.Rename(dir, away+".empty"), os.Rename(away, dir)) },
		}
	},
	"postgres truncate": losablePostgres(
		"DROP TABLE IF EXISTS saved; LOCK klatch.records; "+
			"CREATE TABLE saved AS TABLE klatch.records; TRUNCATE klatch.records",
		"TRUNCATE klatch.records; "+
			"INSERT INTO klatch.records (key, cas, expires, value) SELECT key, cas, expires, value FROM saved"),
	"postgres drop": losablePostgres(
		"DROP SCHEMA IF EXISTS saved CASCADE; ALTER SCHEMA klatch RENAME TO saved",
		"DROP SCHEMA IF EXISTS klatch CASCADE; ALTER SCHEMA saved RENAME TO klatch"),
	"etcd": func(t *testing.T, all nodes) losable {
		address, first := testkit.ReserveAddress(t), t.TempDir()
		run := etcdtest.At(t, address)
		run(first)
		return losable{
			start: startOn("etcd://" + address), lose: func() { run(t.TempDir()) }, putBack: func() { run(first) },
		}
	},
	"couchbase": func(t *testing.T, all nodes) losable {
		server := testcluster.StartCouchbase(t)
		return losable{
			start:   startOn(server.URL + longTimeouts),
			lose:    func() { server.Control("flush") },
			putBack: func() { server.Control("unflush") },
		}
	},
	// The only node with data loses its disk, and its start script initializes a new store.
	"cluster": func(t *testing.T, all nodes) losable {
		dir, away := t.TempDir(), filepath.Join(t.TempDir(), "n1")
		first := filepath.Join(dir, all[0].Name)
		start := func(n *node) {
			voters := "0"
			if n == all[0] {
				voters = "1"
				n.Run("init", first)
			}
			n.startOn("cluster:"+filepath.Join(dir, n.Name), "--store.voters", voters)
		}
		swap := func(move func()) func() { return func() { all[0].Kill(); move(); start(all[0]) } }
		return losable{
			start:   start,
			lose:    swap(func() { check(t, os.RemoveAll(away), os.Rename(first, away)) }),
			putBack: swap(func() { check(t, os.RemoveAll(first), os.Rename(away, first)) }),
		}
	},
}

// waitLost waits until all nodes report store-lost, and returns the first node's message.
func (all nodes) waitLost() (text string) {
	for _, n := range all {
		testcluster.Eventually(n.t, func() error {
			got, err := request(n.t.Context(), http.MethodGet, "http://"+n.Admin+"/readyz", "")
			found := regexp.MustCompile(`"store-lost","text":"(.*?)","since`).FindSubmatch(got.body)
			if err != nil || got.status != http.StatusServiceUnavailable || found == nil {
				return fmt.Errorf("/readyz of %s = %d %s, %v, want 503 with store-lost",
					n.Name, got.status, got.body, err)
			}
			if n == all[0] {
				text = strings.ReplaceAll(string(found[1]), `\u0026`, "&")
			}
			return nil
		})
	}
	return text
}

// changedOverTo waits until the node is ready and responds to a GET of path with status.
func (n *node) changedOverTo(status int, path string) {
	n.t.Helper()
	testcluster.Eventually(n.t, func() error {
		got, err := request(n.t.Context(), http.MethodGet, "http://"+n.API+path, "")
		if err == nil && got.status != status {
			err = &statusError{n.Name, got.status}
		}
		return err
	})
	n.WaitReady()
}

// runAdvice runs the command in text that starts with prefix, substituting file for FILE.
func runAdvice(t *testing.T, text, prefix, file string) {
	t.Helper()
	line := regexp.MustCompile(prefix + `[^;]*`).FindString(text)
	command := exec.CommandContext(t.Context(), "sh", "-c", strings.Replace(line, "FILE", file, 1))
	command.Dir = t.TempDir()
	command.Env = append(os.Environ(), "PATH="+filepath.Dir(binary(t))+":"+os.Getenv("PATH"),
		"KLATCH_STORE_PASSWORD=password")
	if out, err := command.CombinedOutput(); err != nil || line == "" {
		t.Fatalf("%q from %q: %v: %s", line, text, err, out)
	}
}

// The store is lost three times, and the operator follows each of the three remedies that the nodes suggest.
func TestNodesRefuseAnEmptyStore(t *testing.T) {
	t.Parallel()
	for name, prepare := range losables {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			all := newNodes(t, 3)
			store, running := prepare(t, all), all[:2]
			for _, n := range running {
				store.start(n)
			}
			running.waitHealthy()
			path, _ := all[0].create(`{"cart":"book"}`)
			lost := func() string {
				text := running.waitLost()
				for _, n := range running {
					n.do(http.MethodGet, path, "", []int{http.StatusServiceUnavailable})
					n.do(http.MethodPost, "/v1/sessions", "{}", []int{http.StatusServiceUnavailable})
				}
				return text
			}

			store.lose()
			store.start(all[2])
			running = all
			lost()
			store.putBack()
			all.changedOver(path, "book")

			// Couchbase has its own backup tools
			if file := filepath.Join(t.TempDir(), "klatch.backup"); name != "couchbase" {
				if code, _, stderr := all[0].command("store", "backup", file); code != 0 {
					t.Fatal(stderr)
				}
				store.lose()
				text := lost()
				if code, _, _ := all[0].command("store", "backup", file); code == 0 {
					t.Error("store backup of a lost store: exit code 0, want a failure")
				}
				runAdvice(t, text, "klatch store restore", file)
				all.changedOver(path, "book")
			}

			store.lose()
			if store.remembered {
				for _, n := range all {
					n.Signal(syscall.SIGTERM)
				}
				for _, n := range all {
					_ = n.Wait() // without its store, a node cannot exit cleanly
					n.Restart()
				}
			}
			runAdvice(t, lost(), "klatch store accept", "")
			for _, n := range all {
				n.changedOverTo(http.StatusNotFound, path)
			}
			fresh, _ := all[1].create(`{"cart":"pen"}`)
			all.changedOver(fresh, "pen")
		})
	}
}

func TestTwoBootstrappedClustersAreJoined(t *testing.T) {
	t.Parallel()
	all := newNodes(t, 2)
	first, second := all[0], all[1]
	for _, n := range all {
		n.Run("init", "data")
		n.Start("--store=cluster:data", "--join="+n.Gossip)
		n.WaitReady()
	}
	path, _ := first.create(`{"cart":"book"}`)
	second.Run("join", "--admin="+second.Admin, first.Gossip)

	advice := regexp.MustCompile(`move everything except the file (\S+) from (\S+) to .* (--join=[^,]+)`)
	var steps []string
	testcluster.Eventually(t, func() error {
		got, err := request(t.Context(), http.MethodGet, "http://"+second.Admin+"/readyz", "")
		steps = advice.FindStringSubmatch(string(got.body))
		if steps == nil {
			return fmt.Errorf("/readyz = %s, %v, want advice", got.body, err)
		}
		return nil
	})
	second.do(http.MethodGet, path, "", []int{http.StatusServiceUnavailable})
	second.do(http.MethodPost, "/v1/sessions", "{}", []int{http.StatusServiceUnavailable})
	first.do(http.MethodGet, path, "", []int{http.StatusOK})

	keep, dir, join := steps[1], steps[2], steps[3]
	testcluster.Cluster{second.Node}.Stop()
	if log := second.Log(); !strings.Contains(log, "needs the disk of "+second.Name) {
		t.Errorf("want %s to keep its store, and not hand it over to the other cluster:\n%s", second.Name, log)
	}
	entries, err := os.ReadDir(dir)
	check(t, err)
	aside := t.TempDir()
	for _, entry := range entries {
		if entry.Name() != keep {
			check(t, os.Rename(filepath.Join(dir, entry.Name()), filepath.Join(aside, entry.Name())))
		}
	}
	second.Start("--store=cluster:data", join)
	all.waitHealthy()
	second.do(http.MethodGet, path, "", []int{http.StatusOK})
}
