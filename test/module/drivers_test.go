package module

import (
	"os/exec"
	"strings"
	"testing"
)

// A program that does not import the driver of a database has nothing of its client library in its binary.
func TestOnlyDriversBringTheirLibraries(t *testing.T) {
	imports := func(pkg, library string) bool {
		deps, err := exec.CommandContext(t.Context(), "go", "list", "-deps", pkg).Output()
		if err != nil {
			t.Fatal(err)
		}
		return strings.Contains(string(deps), "\n"+library)
	}
	for library, driver := range map[string]string{
		"go.etcd.io/":            "klatch/store/embedded",
		"google.golang.org/grpc": "klatch/store/etcd",
		"github.com/jackc/pgx":   "klatch/store/postgres",
		"github.com/couchbase/":  "klatch/store/couchbase",
	} {
		if imports("klatch", library) {
			t.Errorf("klatch imports %s, want only %s to", library, driver)
		}
		if !imports(driver, library) {
			t.Errorf("%s does not import %s; want this test to name its current library", driver, library)
		}
	}
}

func TestClusterClientLinksNoEtcdServer(t *testing.T) {
	deps, err := exec.CommandContext(t.Context(), "go", "list", "-deps", "klatch", "klatch/store/cluster").Output()
	if err != nil {
		t.Fatal(err)
	}
	for _, server := range []string{"go.etcd.io/etcd/server", "go.etcd.io/raft", "go.etcd.io/bbolt"} {
		if strings.Contains(string(deps), "\n"+server) {
			t.Errorf("klatch/store/cluster imports %s, want only klatch/store/embedded to", server)
		}
	}
}
