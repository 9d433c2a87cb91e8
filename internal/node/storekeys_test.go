package node

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"klatch/internal/cli/bulk"
	"klatch/internal/membership/identity"
	"klatch/internal/membership/keyregistry"
	"klatch/internal/secret"
	"klatch/internal/sessiondb"
	"klatch/internal/storage/encryption"
	"klatch/internal/testkit"
	"klatch/proto"
	"klatch/store"
)

// keyed is a node with a key file and one session.
type keyed struct {
	*Node
	t       *testing.T
	dir, id string
}

const privateText = "a pound of tea"

func startKeyed(t *testing.T, dir string, lines ...string) *keyed {
	k := &keyed{t: t, dir: dir}
	path := k.write(lines...)
	var err error
	k.Node, err = startAt(t, "n1", dir, zap.NewNop(), func(c *Config) { c.StoreKeyFile = path })
	k.must(err)
	awaitState(t, k.Node, "ready")
	k.until(func() error { return keyregistry.CheckNodes(t.Context(), k.storage.driver, k.storage.keys.get()) })
	made, err := k.Sessions().Create(t.Context(), sessiondb.Draft{})
	k.must(err)
	k.id = made.ID()
	k.save("cart")
	return k
}

func (k *keyed) must(err error) {
	k.t.Helper()
	if err != nil {
		k.t.Fatal(err)
	}
}

func (k *keyed) write(lines ...string) (path string) {
	path = filepath.Join(k.dir, "store.key")
	k.must(os.WriteFile(path, []byte(strings.Join(lines, "\n")), 0o600))
	return path
}

// use simulates a reload of the key file.
func (k *keyed) use(lines ...string) error {
	return k.files[0].use([][]byte{[]byte(strings.Join(lines, "\n"))})
}

func (k *keyed) encrypt(keys encryption.Keys) error {
	_, err := bulk.Encrypt(k.t.Context(), k.storage.driver, keys, func() {})
	return err
}

// until retries step until it succeeds, which requires the node to have announced its keys.
func (k *keyed) until(step func() error) {
	k.t.Helper()
	testkit.Eventually(k.t, 30*time.Second, step)
}

func (k *keyed) save(name string) {
	k.t.Helper()
	_, err := k.Sessions().Update(k.t.Context(), k.id, sessiondb.LoadOptions{}, sessiondb.Request{},
		func(s *sessiondb.Session) error {
			s.Set(name, sessiondb.Value{Data: []byte(privateText)})
			return nil
		})
	k.must(err)
}

func (k *keyed) readable() (found bool) {
	k.must(store.Snapshot(k.t.Context(), k.storage.driver, func(_ proto.Key, value []byte, _ time.Time) error {
		found = found || bytes.Contains(value, []byte(privateText))
		return nil
	}))
	return found
}

func TestStoreKeyRotatesWithoutDowntime(t *testing.T) {
	old := "none"
	k := startKeyed(t, t.TempDir(), old)
	for _, next := range []string{secret.New().Encode(), secret.New().Encode(), "none"} {
		k.must(k.use(next, old))
		if err := k.use(next); !errors.Is(err, encryption.ErrNoKey) {
			t.Fatalf("reload without a key in use = %v, want ErrNoKey", err)
		}
		k.until(func() error { return k.encrypt(k.storage.keys.get()) })
		k.must(k.use(next))
		if k.readable() != (next == "none") {
			t.Errorf("with the key %s, the session is readable in the store: %v", next, k.readable())
		}
		k.save("after " + next)
		old = next
	}
}

func TestStoreKeyRotationRejectsStepsOutOfOrder(t *testing.T) {
	old := secret.New().Encode()
	k := startKeyed(t, t.TempDir(), old)
	ahead, err := encryption.Parse([]byte(secret.New().Encode() + "\n" + old))
	k.must(err)
	if err := keyregistry.Register(t.Context(), k.storage.driver, ahead, "n2"); !errors.Is(err, encryption.ErrNoKey) {
		t.Errorf("Register() with a key that n1 lacks = %v, want ErrNoKey", err)
	}
	if err := k.encrypt(ahead); err == nil {
		t.Error("the key of n1 was retired")
	}
	if n2, err := startAt(t, "n2", k.dir, zap.NewNop(), nil); err == nil { // the startup check timed out
		awaitState(t, n2, "store-key")
	} else if !errors.Is(err, encryption.ErrNoKey) {
		t.Errorf("Start() without the key = %v, want ErrNoKey", err)
	}
	// As if n1 had been paused during a key rotation.
	k.must(keyregistry.RetireOthers(t.Context(), k.storage.driver, ahead))
	awaitState(t, k.Node, "store-key")
}

func TestStartWaitsForAPeerToAnnounceItsKeys(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		withKeys := func(lines ...string) func(*Config) {
			path := (&keyed{t: t, dir: t.TempDir()}).write(lines...)
			return func(c *Config) { c.StoreKeyFile = path }
		}
		key := secret.New().Encode()
		n1 := s.start(withKeys("none", key), 1)[0]
		awaitState(t, n1, "ready")
		synctest.Wait()
		// The keys of its previous run.
		noError(t, keyregistry.Announce(t.Context(), n1.storage.driver, encryption.Off(), "n1"))
		const delay = identity.CheckInterval / 4
		began := time.Now()
		var announcing sync.WaitGroup
		defer announcing.Wait()
		announcing.Go(func() {
			time.Sleep(delay)
			if err := keyregistry.Announce(t.Context(), n1.storage.driver, n1.storage.keys.get(), "n1"); err != nil {
				t.Error(err)
			}
		})
		s.start(withKeys(key, "none"), 2)
		if took := time.Since(began); took < delay {
			t.Errorf("Start took %v, want it to wait %v for the announcement", took, delay)
		}
	})
}

// After a crash of all nodes, the store still lists their previous keys. They must not refuse each other for that.
func TestNodesWithTheSameNewKeyDoNotWaitForEachOther(t *testing.T) {
	k := startKeyed(t, t.TempDir(), "none")
	n2, err := startAt(t, "n2", k.dir, zap.NewNop(), nil)
	k.must(err)
	awaitState(t, n2, "ready")
	k.until(func() error { return keyregistry.CheckNodes(t.Context(), k.storage.driver, encryption.Off()) })
	keys, err := encryption.Parse([]byte(secret.New().Encode() + "\nnone"))
	k.must(err)

	k.storage.keys.current.Store(&keys)
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	for _, ctx := range []context.Context{t.Context(), canceled} { // a store failure must not lift the refusal
		if err := k.storage.keys.check(ctx, k.storage.keys.store); !errors.Is(err, keyregistry.ErrPeerKey) {
			t.Fatalf("storeKeys.check() while n2 lacks the key = %v, want ErrPeerKey", err)
		}
	}
	k.until(func() error {
		if keyregistry.CheckNodes(t.Context(), k.storage.driver, encryption.Off()) == nil {
			return errors.New("n1 has not announced its new key")
		}
		return nil
	})
	n2.storage.keys.current.Store(&keys)
	k.until(func() error {
		return errors.Join(n2.storage.keys.check(t.Context(), n2.storage.driver),
			k.storage.keys.check(t.Context(), k.storage.keys.store))
	})
}
