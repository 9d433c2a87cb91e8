//go:build e2e

package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"klatch/internal/sys/atomicfile"
	"klatch/internal/sys/secret"
	"klatch/internal/testkit"
)

// moveSite is a source or target store in a migration test. Each node has its own working directory and no
// --secret-file.
type moveSite struct {
	kind string
	url  func(n *node) string
}

func newMoveSite(t *testing.T, kind string) moveSite {
	dir, shared := t.TempDir(), ""
	switch kind {
	case "cluster":
		return moveSite{kind, func(n *node) string { return "cluster:" + filepath.Join(dir, n.name) }}
	case "sqlite":
		shared = "sqlite:" + filepath.Join(dir, "klatch.db")
	case "postgres":
		_, store, user := startPostgres(t)
		shared = store + "&user=" + user
	case "etcd":
		address := testkit.ReserveAddress(t)
		etcdAt(t, address)(dir)
		shared = "etcd://" + address
	}
	return moveSite{kind, func(*node) string { return shared }}
}

// holdsSecret reports whether the secret is in the store instead of a file.
func (s moveSite) holdsSecret() bool { return s.kind == "postgres" || s.kind == "etcd" }

// dir returns the default directory for a node's files.
func (s moveSite) dir(n *node) string {
	switch _, path, _ := strings.Cut(s.url(n), ":"); s.kind {
	case "cluster":
		return path
	case "sqlite":
		return filepath.Dir(path)
	}
	return filepath.Join(n.dir, "klatch-data")
}

func copyInto(t *testing.T, from, to string, names ...string) {
	for _, name := range names {
		text, err := os.ReadFile(filepath.Join(from, name))
		check(t, err, os.MkdirAll(to, 0o700), atomicfile.WriteFile(filepath.Join(to, name), text, 0o600))
	}
}

// TestDocumentedMove follows docs/how-to/store-migration.md with encrypted records and a rotated secret, and then
// migrates back. With -long it covers all pairs of stores.
func TestDocumentedMove(t *testing.T) {
	t.Parallel()
	kinds := []string{"cluster", "sqlite", "postgres", "etcd"}
	for _, from := range kinds {
		for _, to := range kinds {
			if name := from + " to " + to; *long || name == "cluster to postgres" || name == "sqlite to etcd" ||
				name == "sqlite to sqlite" {
				t.Run(name, func(t *testing.T) {
					t.Parallel()
					testMove(t, newMoveSite(t, from), newMoveSite(t, to))
				})
			}
		}
	}
}

func testMove(t *testing.T, from, to moveSite) {
	three, keyFile := newNodes(t, 3), secret.File(filepath.Join(t.TempDir(), "store.key"))
	all, founder := three[:2], three[2]
	_, err := keyFile.Make()
	check(t, err)
	for _, n := range three {
		n.dir = t.TempDir()
	}
	run := func(args ...string) {
		t.Helper()
		code, _, stderr := klatch(t, all[0].dir, []string{"KLATCH_STORE_KEY_FILE=" + string(keyFile)}, args...)
		if code != 0 {
			t.Fatalf("klatch %s: exit code %d: %s", args, code, stderr)
		}
	}
	start := func(n, seed *node, s moveSite) {
		if n.ended != nil {
			n.signal(syscall.SIGTERM)
			<-n.ended
		}
		flags := []string{"--secret-file=", "--store-key-file", string(keyFile)}
		if s.kind == "postgres" {
			flags = append(flags, "--store-user=") // the user is in the URL
		}
		n.start(seed.gossip, s.url(n), flags...)
	}
	t.Cleanup(func() { slices.DeleteFunc(slices.Clone(three), func(n *node) bool { return n.ended == nil }).stop() })

	switch from.kind {
	case "cluster":
		run("init", from.dir(all[0]))
	case "postgres", "etcd": // a leftover, which the node must ignore
		_, err := secret.File(filepath.Join(from.dir(all[0]), secret.FileName)).Make()
		check(t, err)
	}
	start(all[0], all[0], from)
	all[0].waitReady()
	if !from.holdsSecret() {
		copyInto(t, from.dir(all[0]), from.dir(all[1]), "secret")
	}
	start(all[1], all[0], from)
	all.waitWhole()
	path, _ := all[0].create(`{"cart":"book"}`)

	move := func(from, to moveSite) {
		fingerprint, seed := rotateSecret(all[0]), all[0]
		if to.kind == "cluster" {
			run("init", to.dir(founder))
			start(founder, founder, to)
			founder.waitReady()
			for _, n := range all {
				testkit.Eventually(t, maxWait, func() error {
					_, err := os.Stat(filepath.Join(to.dir(founder), "members"))
					return err
				})
				copyInto(t, to.dir(founder), to.dir(n), "secret", "members")
			}
			fingerprint, seed = founder.keyring()[0][0], founder
		}
		generates := to.kind == "sqlite" && from.holdsSecret()
		if generates {
			seed = all[1] // the first node has no other seed
		}
		run("store", "copy", from.url(all[0]), to.url(all[0]))
		start(all[1], seed, to)
		run("store", "copy", "--finish", from.url(all[0]), to.url(all[0]))
		all[1:].changedOver(path, "book")
		start(all[0], seed, to)
		all.changedOver(path, "book")
		if generates || to.holdsSecret() {
			all.waitWhole()
			if got := all[0].keyring()[0][0]; got == fingerprint {
				t.Fatalf("secret on %s = %s, want another one than on %s", to.kind, got, from.kind)
			}
			return
		}
		for _, n := range all {
			secrets, err := secret.File(filepath.Join(to.dir(n), "secret")).Load()
			if err != nil || len(secrets) != 1 || secrets[0].Fingerprint() != fingerprint {
				t.Fatalf("secrets of %s on %s = %v, %v, want only %s", n.name, to.kind, secrets, err, fingerprint)
			}
		}
	}
	move(from, to)
	if from.kind != "cluster" && to.kind != "cluster" {
		all.waitWhole()
		move(to, from)
	}
}

// rotateSecret rotates the cluster secret and returns the new fingerprint.
func rotateSecret(n *node) string {
	n.t.Helper()
	file, old := secret.File(filepath.Join(n.t.TempDir(), "new.secret")), n.keyring()[0][0]
	_, err := file.Make()
	check(n.t, err)
	secrets, err := file.Load()
	check(n.t, err)
	for _, step := range [][2]string{{"install", string(file)}, {"use", secrets[0].Fingerprint()}, {"remove", old}} {
		testkit.Eventually(n.t, maxWait, func() error { // the docs allow retrying a step
			if code, _, stderr := n.command("keyring", step[0], step[1]); code != 0 {
				return fmt.Errorf("keyring %s: %s", step[0], stderr)
			}
			return nil
		})
	}
	return secrets[0].Fingerprint()
}
