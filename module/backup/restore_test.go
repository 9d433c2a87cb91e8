package backup

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"go.uber.org/zap"

	"klatch"
	"klatch/internal/config"
	"klatch/internal/node"
	"klatch/internal/secret"
	"klatch/internal/sessiondb"
	"klatch/internal/storage/encryption"
	"klatch/internal/testkit"
	"klatch/internal/testkit/moduletest"
	"klatch/module/backup/internal/archive"
	"klatch/session"
	"klatch/store"
)

// startBare starts a node without servers, and waits until it is ready.
func startBare(t *testing.T, cfg config.Config) *node.Node {
	t.Helper()
	n, err := node.Start(t.Context(), cfg, nil, "test", zap.NewNop())
	noError(t, err)
	t.Cleanup(func() { _ = n.Close() })
	testkit.WaitFor(t, maxWait, "a ready node", func() bool {
		ready, _ := n.Ready()
		return ready
	})
	return n
}

// An older backup is restored after a node has cached a session and a client has seen its latest version.
func TestRestoreOverridesCachedEntriesAndTokens(t *testing.T) {
	file := filepath.Join(t.TempDir(), "klatch.db")
	cfg, err := config.Parse(map[string]string{
		"name": "n1", "store.url": "sqlite:" + file, "http": "", "admin": "", "gossip": "127.0.0.1:0",
		"drain-grace": "0s",
	})
	noError(t, err)
	n := startBare(t, cfg)
	made, err := n.Sessions().Create(t.Context(), sessiondb.Draft{})
	if err != nil {
		t.Fatal(err)
	}
	set := func(n *node.Node, value string) *sessiondb.Session {
		t.Helper()
		changed, err := n.Sessions().Update(t.Context(), made.ID(), sessiondb.LoadOptions{}, sessiondb.Request{},
			func(s *sessiondb.Session) error {
				s.Set("cart", sessiondb.Value{Data: []byte(value)})
				return nil
			})
		if err != nil {
			t.Fatal(err)
		}
		return changed
	}
	set(n, "in the backup")
	var taken bytes.Buffer
	source, err := node.OpenExistingStore(t.Context(), cfg, zap.NewNop())
	noError(t, err)
	_, err = archive.Write(t.Context(), source, time.Now(), &taken)
	noError(t, errors.Join(err, source.Close()))
	seen := set(n, "after the backup").Version()

	if err := os.Rename(file, file+".broken"); err != nil {
		t.Fatal(err)
	}
	open := func(ctx context.Context) (store.Conn, error) {
		empty, err := node.OpenStore(ctx, cfg, zap.NewNop())
		testkit.WaitFor(t, maxWait, "the problem store-lost", n.StoreLost)
		return empty, err
	}
	if _, err := (archive.Restorer{Open: open, Keys: encryption.Off()}).Restore(t.Context(),
		bytes.NewReader(taken.Bytes())); err != nil {
		t.Fatal(err)
	}
	<-n.StoreReplaced()
	if err := n.Close(); err != nil {
		t.Log(err)
	}

	n = startBare(t, cfg)
	// A read waits up to a second for a version missing from the store. If these reads did, they would time out.
	ctx, cancel := context.WithTimeout(t.Context(), maxWait)
	defer cancel()
	for range 200 {
		read, err := n.Sessions().Load(ctx, made.ID(), sessiondb.LoadOptions{After: seen})
		if err != nil {
			t.Fatal(err)
		}
		if cart, _ := read.Get("cart"); string(cart.Data) != "in the backup" || read.Version() <= seen {
			t.Fatalf("the cart is %s, the version %v; the browser has seen %v", cart.Data, read.Version(), seen)
		}
	}
}

func TestRestoreNeedsTheKeyOfTheBackup(t *testing.T) {
	t.Chdir(t.TempDir())
	const cart = "a-private-cart"
	_, err := secret.File("store.key").Make()
	noError(t, err)
	encrypted := map[string]string{"store.key-file": "store.key"}
	first := start(t, klatch.Config{Store: "sqlite:first/klatch.db", Settings: encrypted})
	cookies := visit(first.Node, nil, func(s *session.Current) { noError(t, s.Set("cart", cart)) })
	_, err = first.Run("store", "backup", "klatch.backup")
	noError(t, err)

	const target = "sqlite:second/klatch.db"
	restore := []string{"store", "restore", "--store", target, "klatch.backup"}
	if _, err := moduletest.Run(t, New(), restore...); !errors.Is(err, encryption.ErrNoKey) {
		t.Fatalf("restore without the key = %v, want ErrNoKey", err)
	}
	_, err = moduletest.Run(t, New(), append(restore, "--store.key-file", "store.key")...)
	noError(t, err)
	if file, err := os.ReadFile("second/klatch.db"); err != nil || bytes.Contains(file, []byte(cart)) {
		t.Errorf("the restored store is missing or has plaintext (%v), want it encrypted", err)
	}
	var got string
	second := start(t, klatch.Config{Store: target, Settings: encrypted})
	visit(second.Node, cookies, func(s *session.Current) { got = s.String("cart") })
	if got != cart {
		t.Errorf("cart after the restore = %q, want %q", got, cart)
	}
}
