package node

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.uber.org/zap"

	"klatch/internal/membership/identity"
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
	t.Cleanup(func() { _ = n.Close() })
	return n
}

func TestIDNamesTheClusterAndTheNode(t *testing.T) {
	dir := t.TempDir()
	a := startWithStore(t, filepath.Join(dir, "secret"), "n1", filepath.Join(dir, "a.db"))
	awaitState(t, a, "ready")
	b := startWithStore(t, filepath.Join(dir, "secret"), "n1", filepath.Join(dir, "b.db"))
	awaitState(t, b, "ready")
	cluster, _, _ := strings.Cut(a.ID(), "-")
	if peer := a.storage.idOf("n2"); peer == a.ID() || !strings.HasPrefix(peer, cluster+"-") {
		t.Errorf("a peer of %s has the ID %s, want only the same first part", a.ID(), peer)
	}
	if strings.HasPrefix(b.ID(), cluster) {
		t.Errorf("nodes of two stores have the IDs %s and %s, want different first parts", a.ID(), b.ID())
	}
}

func TestStoreMismatchKeepsNodeUnready(t *testing.T) {
	secretFile, dir := filepath.Join(t.TempDir(), "secret"), t.TempDir()
	shared, own, copied := filepath.Join(dir, "klatch.db"), filepath.Join(t.TempDir(), "klatch.db"), filepath.Join(dir,
		"copy.db")
	old := startWithStore(t, secretFile, "n0", shared)
	awaitState(t, old, "ready")
	if err := old.Close(); err != nil {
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
			name, file, "n1", first.cluster.Address(), shared, "--store=cluster:", "--store=sqlite:" + shared,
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
	noError(t, errors.Join(identity.Accept(t.Context(), empty), empty.Close()))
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
