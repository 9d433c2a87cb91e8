//go:build e2e

package e2e

import (
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"klatch/internal/loadgen"
	"klatch/internal/testkit"
	"klatch/internal/testkit/testcluster"
	"klatch/test/etcdtest"
)

// restorable has an entry for each store that supports backups. Each starts three nodes and returns them with the flags
// that select the store.
var restorable = map[string]func(t *testing.T) (nodes, []string){
	"sqlite": func(t *testing.T) (nodes, []string) {
		store := testcluster.SQLite(t)
		return launchNodes(t, 3, store), []string{"--store", store}
	},
	"postgres": func(t *testing.T) (nodes, []string) {
		_, store, user := startPostgres(t)
		return launchNodes(t, 3, store, "--store.user", user), []string{"--store", store, "--store.user", user}
	},
	"etcd": func(t *testing.T) (nodes, []string) {
		address := testkit.ReserveAddress(t)
		etcdtest.At(t, address)(t.TempDir())
		store := "etcd://" + address
		return launchNodes(t, 3, store), []string{"--store", store}
	},
	"cluster": func(t *testing.T) (nodes, []string) {
		all, dir := newNodes(t, 3), t.TempDir()
		first := filepath.Join(dir, all[0].Name)
		if code, _, stderr := klatch(t, dir, nil, "init", first); code != 0 {
			t.Fatal(stderr)
		}
		for _, n := range all {
			n.SecretFile = filepath.Join(first, "secret")
			n.startOn("cluster:" + filepath.Join(dir, n.Name))
		}
		all.cluster().WaitThreeVoters()
		return all, []string{"--store", "cluster:" + first}
	},
}

// createdDocument is the outcome of a document creation request.
type createdDocument struct {
	path        string
	status      int
	sent, ended time.Time
	unknown     bool
}

// createDocuments creates documents through each node until stop is called.
func createDocuments(t *testing.T, all nodes) (stop func() []createdDocument) {
	results := make([][]createdDocument, len(all))
	create := func(client, i int) {
		n := all[client]
		d := createdDocument{path: fmt.Sprintf("/v1/documents/%s-%d", n.Name, i), sent: time.Now()}
		got, err := request(t.Context(), http.MethodPut, "http://"+n.API+d.path, `{}`)
		d.status, d.ended = got.status, time.Now()
		d.unknown = err != nil || strings.Contains(string(got.body), "outcome-unknown")
		results[client] = append(results[client], d)
	}
	stopLoad := startLoad(t, loadgen.Workload{
		Clients: len(all), Requests: 2000, Pause: 25 * time.Millisecond, Do: create,
	})
	return func() []createdDocument {
		stopLoad()
		return slices.Concat(results...)
	}
}

// A restore under load is interrupted and then completed with the command suggested in its error message, all while one
// node is paused.
func TestRestoreReplaceInARunningCluster(t *testing.T) {
	t.Parallel()
	for name, start := range restorable {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			all, flags := start(t)
			all.waitHealthy()
			dir := t.TempDir()
			file := filepath.Join(dir, "klatch backup")
			path, _ := all[0].create(`{"cart":"book"}`)
			if code, _, stderr := all[0].command("store", "backup", file); code != 0 {
				t.Fatal(stderr)
			}
			newer := all[1].do(http.MethodPatch, path, `{"cart":"bike"}`, []int{http.StatusOK})
			all.changedOver(path, "bike")
			stop := createDocuments(t, all)

			code, _, stderr := klatch(t, dir, nil, append([]string{"store", "restore", file}, flags...)...)
			if code == 0 {
				t.Fatal("restore without --replace has succeeded")
			}
			all[2].pauseUnlocked(all[0])
			began := time.Now()
			saved, advice := interruptRestore(t, dir, stderr)
			if out, err := adviceCommand(t, dir, advice).CombinedOutput(); err != nil {
				t.Fatalf("the command that finishes the restore: %v: %s", err, out)
			}
			ended := time.Now()
			all[2].Resume()

			for _, n := range []*node{all[2], all[1], all[0]} {
				got, err := request(t.Context(), http.MethodGet, "http://"+n.API+path, "")
				if err == nil && got.status != http.StatusServiceUnavailable && got.attribute("cart") != `"book"` {
					t.Errorf("first read on %s = %d %s, want the restored session or 503", n.Name, got.status, got.body)
				}
			}
			t.Logf("all nodes serve the restored session after %v", all.changedOver(path, "book"))
			for _, n := range all {
				testcluster.Eventually(t, func() error {
					return n.expectStatus(http.MethodPost, "/v1/sessions", http.StatusCreated)
				})
			}
			got := all[2].do(http.MethodGet, path, "", []int{http.StatusOK})
			if got.session.Version <= newer.session.Version {
				t.Errorf("version = %s, want more than %s", got.session.Version, newer.session.Version)
			}
			for _, d := range stop() {
				switch acknowledged := d.status < 300; {
				case d.unknown:
				case !acknowledged || d.ended.Before(began):
					all[0].do(http.MethodGet, d.path, "", []int{http.StatusNotFound})
				case d.sent.After(ended):
					all[0].do(http.MethodGet, d.path, "", []int{http.StatusOK})
				}
			}

			// The automatic pre-restore backup can undo the restore.
			other := "sqlite:" + filepath.Join(dir, "other.db")
			if code, _, stderr := klatch(t, dir, nil, "store", "restore", "--store", other, saved); code != 0 {
				t.Fatal(stderr)
			}
			launchNodes(t, 1, other).changedOver(path, "bike")
		})
	}
}

func (n *node) expectStatus(method, path string, want int) error {
	got, err := request(n.t.Context(), method, "http://"+n.API+path, `{}`)
	if err == nil && got.status != want {
		err = &statusError{n.Name, got.status}
	}
	return err
}

// adviceCommand returns the command suggested at the end of an error message.
func adviceCommand(t *testing.T, dir, message string) *exec.Cmd {
	t.Helper()
	found := regexp.MustCompile(`run: klatch (.*)`).FindStringSubmatch(message)
	if found == nil {
		t.Fatalf("message = %q, want a command", message)
	}
	command := exec.CommandContext(t.Context(), "sh", "-c", `exec "$0" `+found[1], binary(t))
	command.Dir = dir
	return command
}

// interruptRestore runs the command suggested in message and interrupts it once it has backed up the existing records.
func interruptRestore(t *testing.T, dir, message string) (saved, stderr string) {
	t.Helper()
	process := testcluster.Start(t, adviceCommand(t, dir, message))
	saved = process.WaitLog(`are saved in (.*)\n`)[1]
	process.Signal(os.Interrupt)
	if err := process.Wait(); err == nil {
		return saved, message // the signal came too late, as can happen on a slow machine
	}
	return saved, process.Log()
}
