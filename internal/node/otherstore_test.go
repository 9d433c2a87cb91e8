package node

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.uber.org/zap"

	"klatch/cluster"
	"klatch/internal/storage/backup"
	"klatch/internal/telemetry/health"
	"klatch/proto"
)

// startWithStore starts a node on a SQLite file. A test's nodes share secretFile.
func startWithStore(t *testing.T, secretFile, name, file string, join ...string) *Node {
	t.Helper()
	config := valid()
	config.Name, config.Store, config.SecretFile, config.Join = name, "sqlite:"+file, secretFile, join
	n, err := Start(t.Context(), config, NewServers(), "test", zap.NewNop())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = n.stop(t.Context()) })
	return n
}

func TestStoreMismatchKeepsNodeUnready(t *testing.T) {
	secretFile, dir := filepath.Join(t.TempDir(), "secret"), t.TempDir()
	shared, own, copied := filepath.Join(dir, "klatch.db"), filepath.Join(t.TempDir(), "klatch.db"), filepath.Join(dir,
		"copy.db")
	old := startWithStore(t, secretFile, "n0", shared)
	awaitState(t, old, "ready")
	if err := old.stop(t.Context()); err != nil {
		t.Fatal(err)
	}
	content, err := os.ReadFile(shared)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(copied, content, 0o600); err != nil {
		t.Fatal(err)
	}

	first := startWithStore(t, secretFile, "n1", shared)
	awaitState(t, first, "ready")
	second := startWithStore(t, secretFile, "n2", shared, first.cluster.Address())
	awaitState(t, second, "ready")
	for name, file := range map[string]string{"n3": own, "n4": copied} {
		n := startWithStore(t, secretFile, name, file, first.cluster.Address())
		awaitState(t, n, "other-store")
		if proto.NodeState(n.state.Load()) != proto.Joining {
			t.Errorf("%s left the joining state, want it to stay there", name)
		}
		text := n.problems.Now()[0].Text
		for _, part := range []string{
			name, file, "n1", first.cluster.Address(), shared, sharedStore, "--store=sqlite:" + shared,
			"without --join",
		} {
			if !strings.Contains(text, part) {
				t.Errorf("the text does not name %s: %s", part, text)
			}
		}
	}
	awaitState(t, first, "ready")
	awaitState(t, second, "ready")
}

func TestStoreMismatchFavorsOldestNode(t *testing.T) {
	member := func(name, store string, started uint64, state proto.NodeState) cluster.Member {
		return cluster.Member{
			Name: name, Alive: true, Meta: proto.NodeMeta{StoreID: store, Store: store, Started: started, State: state},
		}
	}
	failed := member("n0", "B", 0, proto.Ready)
	failed.Alive = false
	for name, test := range map[string]struct {
		self   cluster.Member
		others []cluster.Member
		other  string // the node with the authoritative store; empty if there is no problem
	}{
		"alone": {self: member("n1", "A", 1, proto.Joining)},
		"the same store": {
			member("n2", "A", 2, proto.Joining), []cluster.Member{member("n1", "A", 1, proto.Ready)}, "",
		},
		"a later node has another": {
			member("n1", "A", 1, proto.Ready), []cluster.Member{member("n2", "B", 2, proto.Joining)}, "",
		},
		"an earlier node has another": {
			member("n2", "A", 2, proto.Ready), []cluster.Member{member("n1", "B", 1, proto.Ready)}, "n1",
		},
		"an earlier node never got in": {
			member("n2", "A", 2, proto.Ready), []cluster.Member{member("n1", "B", 1, proto.Joining)}, "",
		},
		"two nodes start together": {
			member("n2", "A", 1, proto.Joining), []cluster.Member{member("n1", "B", 1, proto.Joining)}, "n1",
		},
		"the other node leaves": {
			member("n2", "A", 2, proto.Joining), []cluster.Member{member("n1", "B", 1, proto.Draining)}, "",
		},
		"the other node has failed": {member("n2", "A", 2, proto.Joining), []cluster.Member{failed}, ""},
		"the other store is not known": {
			member("n2", "A", 2, proto.Joining), []cluster.Member{member("n1", "", 1, proto.Ready)}, "",
		},
		"the own store is not known": {
			member("n2", "", 2, proto.Joining), []cluster.Member{member("n1", "B", 1, proto.Ready)}, "",
		},
		"three nodes, the last is odd": {
			member("n3", "B", 3, proto.Joining), []cluster.Member{
				member("n1", "A", 1, proto.Ready), member("n2", "A", 2, proto.Ready),
			}, "n1",
		},
		"three nodes, another one is odd": {
			member("n3", "A", 3, proto.Joining), []cluster.Member{
				member("n1", "A", 1, proto.Ready), member("n2", "B", 2, proto.Ready),
			}, "",
		},
	} {
		test.self.Self = true
		text := otherStore(append(test.others, test.self))
		if (text != "") != (test.other != "") || !strings.Contains(text, test.other) {
			t.Errorf("%s: %q, want the name %q", name, text, test.other)
		}
	}
}

func TestStoreMismatchAdviceDependsOnOtherStore(t *testing.T) {
	for want, meta := range map[string]proto.NodeMeta{
		"--store=couchbase://db1/klatch": {StoreID: "ABC", Store: "couchbase://db1/klatch"},
		"--store=sqlite:/srv/klatch.db":  {StoreID: "ABC@0123", Store: "sqlite:/srv/klatch.db"},
		"--store=sqlite:PATH":            {StoreID: "ABC@", Store: "memory:"},
	} {
		if text := sameStoreAdvice(meta); !strings.HasSuffix(text, want) {
			t.Errorf("sameStoreAdvice() = %q, want the suffix %q", text, want)
		}
	}
}

func TestStoreFileRemovalOrReplacementIsDetected(t *testing.T) {
	secretFile, file := filepath.Join(t.TempDir(), "secret"), filepath.Join(t.TempDir(), "klatch.db")
	first := startWithStore(t, secretFile, "n1", file)
	awaitState(t, first, "ready")
	if err := os.Rename(file, file+".aside"); err != nil {
		t.Fatal(err)
	}
	awaitState(t, first, "store-lost")
	if err := os.Rename(file+".aside", file); err != nil {
		t.Fatal(err)
	}
	awaitState(t, first, "ready")
	awaitProblem(t, first, health.StoreReadOnly, false)

	if err := os.Remove(file); err != nil {
		t.Fatal(err)
	}
	second := startWithStore(t, secretFile, "n2", file)
	awaitState(t, second, "store-lost")
	if _, err := os.Stat(file); err == nil {
		t.Error("the second node has created a file, want none")
	}
	empty, err := OpenStore(t.Context(), *first.config, zap.NewNop())
	noError(t, err)
	noError(t, errors.Join(backup.Accept(t.Context(), empty), empty.Close()))
	awaitState(t, first, "store-replaced")
	select {
	case <-first.StoreReplaced():
	case <-time.After(10 * time.Second):
		t.Error("timed out waiting for StoreReplaced")
	}
}

func awaitProblem(t *testing.T, n *Node, kind health.Kind, want bool) {
	t.Helper()
	for deadline := time.Now().Add(30 * time.Second); n.problems.Has(kind) != want; time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("%s: want %v; the node has %v", kind.Name, want, n.problems.Now())
		}
	}
}
