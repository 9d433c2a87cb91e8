package node_test

import (
	"bytes"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"klatch/cluster"
	"klatch/internal/membership/keyring"
	"klatch/internal/record"
	"klatch/internal/secret"
	"klatch/internal/testkit/netsim"
)

// aSecret returns a deterministic secret: digit repeated 32 times.
func aSecret(digit byte) secret.Secret {
	s, err := secret.Parse(base64.StdEncoding.EncodeToString(bytes.Repeat([]byte{digit}, 32)))
	if err != nil {
		panic(err)
	}
	return s
}

// inRigWithFiles runs test on three nodes, each with its own copy of the secret file.
func inRigWithFiles(t *testing.T, shared secret.Secret, test func(r *rig)) {
	t.Helper()
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		r := makeRig(t, 3, netsim.Options{Seed: anySeed, Conditions: netsim.Conditions{Delay: 200 * time.Microsecond}})
		for _, n := range r.nodes {
			n.file = secret.File(filepath.Join(dir, n.name))
			if err := os.WriteFile(string(n.file), []byte(shared.Encode()), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		r.start()
		test(r)
	})
}

// rotate runs one rotation step from this node. It fails the test unless all nodes apply and persist the change.
func (c *machine) rotate(change keyring.Change) {
	c.rig.t.Helper()
	nodes, err := c.running().keys.Change(context.Background(), change)
	if err != nil {
		c.rig.t.Fatalf("%s: %v", change.Step, err)
	}
	for _, n := range nodes {
		if n.Problem != "" || !slices.Equal(n.Secrets, n.Saved) {
			c.rig.t.Fatalf("%s on %s: %+v", change.Step, n.Name, n)
		}
	}
}

func (c *machine) refuses(change keyring.Change, why string) {
	c.rig.t.Helper()
	before := c.rig.nodes[0].running().keys.List(context.Background())
	_, err := c.running().keys.Change(context.Background(), change)
	if !errors.Is(err, keyring.ErrRefused) || !strings.Contains(err.Error(), why) {
		c.rig.t.Errorf("%s of %s: %v, want a refusal with %q", change.Step, change.Fingerprint, err, why)
	}
	after := c.rig.nodes[0].running().keys.List(context.Background())
	if fmt.Sprint(before) != fmt.Sprint(after) {
		c.rig.t.Errorf("after a refusal the keys are %v, before %v", after, before)
	}
}

func TestSecretRotationLosesNoMessageOrNode(t *testing.T) {
	t.Parallel()
	old, fresh := aSecret(1), aSecret(2)
	inRigWithFiles(t, old, func(r *rig) {
		a, b, c := r.nodes[0], r.nodes[1], r.nodes[2]
		id := r.cacheEverywhere("0")
		barriers := a.barriers() + b.barriers() + c.barriers()
		stop, written := make(chan struct{}), make(chan int)
		go func() {
			n := 0
			for {
				select {
				case <-stop:
					written <- n
					return
				default:
					n++
					token := r.nodes[n%3].write(id, fmt.Sprint(n))
					if got := r.nodes[(n+1)%3].readAfter(id, token); got != fmt.Sprint(n) {
						t.Errorf("read %s after write %d", got, n)
					}
					time.Sleep(time.Millisecond)
				}
			}
		}()
		const pause = 2 * time.Second
		time.Sleep(pause)
		b.rotate(keyring.Change{Step: keyring.Install, Secret: fresh.Encode()})
		time.Sleep(pause)
		c.rotate(keyring.Change{Step: keyring.Use, Fingerprint: fresh.Fingerprint()})
		time.Sleep(pause)
		a.rotate(keyring.Change{Step: keyring.Remove, Fingerprint: old.Fingerprint()[:8]})
		time.Sleep(pause)
		close(stop)
		n := <-written
		time.Sleep(pause) // let the last invalidation arrive

		for _, node := range r.nodes {
			if got := node.read(id, record.Session); got != fmt.Sprint(n) {
				t.Errorf("%s reads %s after %d writes", node.name, got, n)
			}
			if secrets, err := node.file.Load(); err != nil || !slices.Equal(secrets, []secret.Secret{fresh}) {
				t.Errorf("the secret file of %s: %v, %v", node.name, secrets, err)
			}
			if rejected := node.bus().Rejected; len(rejected) > 0 {
				t.Errorf("%s rejected messages %v, want none", node.name, rejected)
			}
		}
		if more := a.barriers() + b.barriers() + c.barriers() - barriers; more > 0 {
			t.Errorf("got %d staleness barriers during the rotation, want 0", more)
		}
		b.crash()
		b.start() // reloads the secrets from b's file
		r.awaitWhole(30 * time.Second)
		t.Logf("%d writes during the rotation, none missed", n)
	})
}

func TestSecretRotationRefusesToLockOutANode(t *testing.T) {
	t.Parallel()
	old, fresh := aSecret(1), aSecret(2)
	use := keyring.Change{Step: keyring.Use, Fingerprint: fresh.Fingerprint()}
	remove := keyring.Change{Step: keyring.Remove, Fingerprint: old.Fingerprint()}
	inRigWithFiles(t, old, func(r *rig) {
		a, b, c := r.nodes[0], r.nodes[1], r.nodes[2]
		save := func(n *machine, secrets ...secret.Secret) {
			t.Helper()
			if err := n.file.Save(secrets); err != nil {
				t.Fatal(err)
			}
		}
		b.refuses(use, "no node has a secret")
		b.refuses(remove, "uses this secret")
		b.rotate(keyring.Change{Step: keyring.Install, Secret: fresh.Encode()})
		save(c, old)
		b.refuses(use, "secret file of n3 lacks the secret")
		save(c, old, fresh)

		c.crash()
		r.await(time.Minute, "a and b see c as failed", func() bool { return a.alive() == 2 && b.alive() == 2 })
		a.refuses(use, "n3 is unreachable")
		c.start()
		r.awaitWhole(30 * time.Second)

		b.rotate(use)
		c.crash()
		r.await(time.Minute, "a and b see c as failed", func() bool { return a.alive() == 2 && b.alive() == 2 })
		a.refuses(remove, "n3 is unreachable")
		a.refuses(remove, "klatch members remove n3")
		if err := a.running().cluster.RemoveMember(context.Background(), "n3"); err != nil {
			t.Error(err)
		}
		if err := a.running().cluster.RemoveMember(context.Background(), "n33"); !errors.Is(err, cluster.ErrNotMissed) {
			t.Errorf("RemoveMember(unknown node) = %v, want ErrNotMissed", err)
		}
		// The store lists n3 as alive until its record expires.
		r.await(time.Minute, "not missed any more", func() bool {
			return len(a.running().cluster.UnreachableNodes()) == 0 && len(b.running().cluster.UnreachableNodes()) == 0
		})
		if err := a.running().cluster.RemoveMember(context.Background(), "n2"); !errors.Is(err, cluster.ErrAlive) {
			t.Errorf("RemoveMember(live node) = %v, want ErrAlive", err)
		}
		save(b, old, fresh)
		a.refuses(remove, "secret file of n2 does not begin with "+fresh.Fingerprint())
		save(b, fresh, old)
		a.rotate(remove)
		save(c, fresh)
		c.start()
		r.awaitWhole(30 * time.Second)
	})
}

func TestMissingNodeIsRememberedWhileAnyPeerKnowsIt(t *testing.T) {
	t.Parallel()
	old, fresh := aSecret(1), aSecret(2)
	inRigWithFiles(t, old, func(r *rig) {
		a, b, c := r.nodes[0], r.nodes[1], r.nodes[2]
		b.rotate(keyring.Change{Step: keyring.Install, Secret: fresh.Encode()})
		c.crash()
		time.Sleep(2 * time.Minute) // until c's record expires and a and b drop it
		a.crash()                   // after the restart, only b remembers c
		a.start()
		r.await(time.Minute, "a and b reach each other", func() bool { return a.alive() == 2 && b.alive() == 2 })
		if unseen := a.running().cluster.UnreachableNodes(); len(unseen) > 0 {
			t.Fatalf("UnreachableNodes() after a restart = %v, want none", unseen)
		}
		b.refuses(keyring.Change{Step: keyring.Use, Fingerprint: fresh.Fingerprint()}, "n3 is unreachable")
	})
}

func TestSecretRotationReportsUnsavedSecret(t *testing.T) {
	t.Parallel()
	inRigWithFiles(t, aSecret(1), func(r *rig) {
		b := r.nodes[1]
		if err := os.Remove(string(b.file)); err != nil {
			t.Fatal(err)
		}
		nodes, err := r.nodes[0].running().keys.Change(context.Background(), keyring.Change{
			Step: keyring.Install, Secret: aSecret(2).Encode(),
		})
		if err != nil {
			t.Fatal(err)
		}
		for _, n := range nodes {
			if troubled := strings.Contains(n.Problem, "in use, but not saved"); troubled != (n.Name == b.name) ||
				len(n.Secrets) != 2 {
				t.Errorf("node = %+v, want two secrets, and a problem only on n2", n)
			}
		}
	})
}

func TestSecretFileIsReloaded(t *testing.T) {
	t.Parallel()
	old, fresh := aSecret(1), aSecret(2)
	inRigWithFiles(t, old, func(r *rig) {
		n := r.nodes[0]
		for _, c := range []struct {
			file, want []secret.Secret
			refused    bool
		}{
			{file: []secret.Secret{old, fresh}, want: []secret.Secret{old, fresh}},
			{file: []secret.Secret{aSecret(3)}, want: []secret.Secret{old, fresh}, refused: true},
			{file: []secret.Secret{old}, want: []secret.Secret{old}},
		} {
			if err := n.file.Save(c.file); err != nil {
				t.Fatal(err)
			}
			err := n.running().keys.Reload()
			if got := n.running().keys.Secrets(); !slices.Equal(got, c.want) ||
				errors.Is(err, keyring.ErrRefused) != c.refused {
				t.Errorf("the node has %d secrets, want %d, and Reload returned %v", len(got), len(c.want), err)
			}
		}
	})
}
