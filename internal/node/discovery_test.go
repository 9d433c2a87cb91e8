package node

import (
	"bytes"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"klatch/cluster"
	"klatch/internal/cli/bulk"
	"klatch/internal/config"
	"klatch/internal/membership/identity"
	"klatch/internal/membership/keyring"
	"klatch/internal/membership/liveness"
	"klatch/internal/secret"
	"klatch/internal/sessiondb"
	"klatch/internal/sessiondb/rules"
	"klatch/internal/storage/encryption"
	"klatch/internal/telemetry/health"
	"klatch/internal/testkit"
	"klatch/internal/testkit/fake"
	"klatch/internal/testkit/netsim"
	"klatch/internal/testkit/simstore"
	"klatch/proto"
	"klatch/store"
	"klatch/store/memory"
)

var secretsKey = proto.SecretsKey(proto.DefaultTenant)

// site is a simulated network with a database server.
type site struct {
	t       *testing.T
	network *netsim.Network
	db      *fake.Store
	logger  *zap.Logger
	logs    *observer.ObservedLogs
	servers Servers // of the nodes that start next; may be nil
}

type siteConn struct{ *fake.Store }

func (siteConn) Close() error { return nil }

func onSite(t *testing.T, test func(t *testing.T, s *site)) {
	t.Helper()
	t.Chdir(t.TempDir())
	synctest.Test(t, func(t *testing.T) {
		core, logs := observer.New(zap.InfoLevel)
		s := &site{
			t: t, db: fake.NewStore(memory.New(memory.Options{})), logger: zap.New(core), logs: logs,
			network: netsim.New(netsim.Options{Conditions: netsim.Conditions{Delay: time.Millisecond}}),
		}
		t.Cleanup(func() {
			s.network.Close()
			time.Sleep(time.Minute) // memberlist does not wait for its goroutines
		})
		test(t, s)
	})
}

// start starts the nodes with the given numbers at the same instant. change may be nil.
func (s *site) start(change func(*Config), numbers ...int) []*Node {
	s.t.Helper()
	nodes := make([]*Node, len(numbers))
	var starting sync.WaitGroup
	for i, number := range numbers {
		cfg, err := config.Parse(map[string]string{
			"store.url":   simstore.URL(s.t, siteConn{s.db}),
			"drain-grace": "0s", "name": fmt.Sprint("n", number), "http": "", "admin": "", "memory": "256MiB",
		})
		noError(s.t, err)
		cfg.Transport, err = s.network.Transport(netsim.Addr(number))
		noError(s.t, err)
		if change != nil {
			change(&cfg)
		}
		starting.Go(func() {
			n, err := Start(s.t.Context(), cfg, s.servers, "test", s.logger)
			if nodes[i] = n; err != nil {
				s.t.Error(err)
				return
			}
			s.t.Cleanup(func() { _ = n.Close() })
		})
	}
	if starting.Wait(); s.t.Failed() {
		s.t.FailNow()
	}
	return nodes
}

// wantWhole requires that within the limit, the nodes are ready, have one secret and serve from memory.
func (s *site) wantWhole(limit time.Duration, nodes ...*Node) {
	s.t.Helper()
	for deadline := time.Now().Add(limit); ; time.Sleep(50 * time.Millisecond) {
		i := slices.IndexFunc(nodes, func(n *Node) bool {
			ready, _ := n.Ready()
			alive := slices.DeleteFunc(n.cluster.Members(), func(m cluster.Member) bool { return !m.Alive })
			return !ready || len(alive) != len(nodes) || !n.cluster.InSync(time.Now()) ||
				len(n.problems.Now()) > 0 && !n.problems.Has(health.StoreRolledBack) ||
				!slices.Equal(n.keys.Secrets(), nodes[0].keys.Secrets())
		})
		if i < 0 {
			break
		}
		if n := nodes[i]; time.Now().After(deadline) {
			s.t.Fatalf("after %s, %s has members %v, secrets %v and problems %v, want a whole cluster of %d",
				limit, n.Name(), n.cluster.Members(), n.keys.Secrets(), n.problems.Now(), len(nodes))
		}
	}
	// Gossip is probabilistic: a peer that misses a change of state learns it only from a later push/pull sync.
	testkit.WaitFor(s.t, time.Minute, "all nodes to know that all are ready", func() bool {
		return !slices.ContainsFunc(nodes, func(n *Node) bool {
			return len(cluster.Ready(n.cluster)) != len(nodes)
		})
	})
}

func (s *site) put(key proto.Key, value []byte, ttl time.Duration) {
	s.t.Helper()
	_, err := s.db.Store.Put(s.t.Context(), key, value, store.PutOptions{TTL: ttl})
	noError(s.t, err)
}

// dump returns the values of all records.
func (s *site) dump() (all string) {
	noError(s.t, s.db.Snapshot(s.t.Context(), func(_ proto.Key, value []byte, _ time.Time) error {
		all += string(value)
		return nil
	}))
	return all
}

func (s *site) wantProblem(n *Node, parts ...string) {
	s.t.Helper()
	var text string
	for _, problem := range n.problems.Now() {
		if problem.Kind == health.PeerUnreachable {
			text = problem.Text
		}
	}
	for _, part := range parts {
		if !strings.Contains(text, part) || s.logs.FilterMessageSnippet(part).Len() == 0 {
			s.t.Errorf("problem of %s = %q, want %q in it and in the log", n.Name(), text, part)
		}
	}
}

// wantLogoutSeen requires that a logout on one node takes effect on the other, which has the session cached.
func (s *site) wantLogoutSeen(on, by *Node) {
	s.t.Helper()
	ctx := s.t.Context()
	created, err := by.sessions.Create(ctx, sessiondb.Draft{User: "ann"})
	noError(s.t, err)
	_, err = by.sessions.Load(ctx, created.ID(), sessiondb.LoadOptions{})
	noError(s.t, err)
	_, err = on.sessions.Delete(ctx, created.ID())
	noError(s.t, err)
	_, err = by.sessions.Load(ctx, created.ID(), sessiondb.LoadOptions{})
	if !errors.Is(err, rules.ErrNotFound) {
		s.t.Errorf("Load() on %s after a logout on %s = %v, want ErrNotFound", by.Name(), on.Name(), err)
	}
}

func TestDiscoveryUnitesNodesThatStartAtOnce(t *testing.T) {
	for _, latency := range []time.Duration{time.Millisecond, 20 * time.Millisecond} {
		onSite(t, func(t *testing.T, s *site) {
			s.db.Inject(fake.Put, fake.Delay(latency)) // all read before any has written
			nodes := s.start(nil, 1, 2, 3, 4, 5)
			s.wantWhole(2*time.Second, nodes...)
			if n := s.logs.FilterMessageSnippet("adopted").Len(); n > 0 {
				t.Errorf("%d nodes started with a secret of their own, want 0", n)
			}
			if files, _ := os.ReadDir("."); len(files) > 0 {
				t.Errorf("the working directory has %v, want no files", files)
			}
			noError(t, nodes[0].Close())
			if strings.Contains(s.dump(), netsim.Addr(1).String()) {
				t.Error("the store lists the address of a node that has left")
			}
			for name, want := range map[string]error{"n1": store.ErrNotFound, "n2": nil} {
				_, err := s.db.Get(t.Context(), proto.NodeKey(proto.DefaultTenant, "#keys-"+name))
				if !errors.Is(err, want) {
					t.Errorf("Get(the key IDs of %s) = %v, want %v", name, err, want)
				}
			}
			s.wantWhole(2*time.Second, nodes[1:]...)
		})
	}
}

func TestDiscoveryPrecedesReadinessDespiteDeadEntries(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		first := s.start(nil, 1)[0]
		index := proto.NodeIndex{Names: []string{"n1"}}
		for i := 10; i < 40; i++ {
			name, record := fmt.Sprint("dead", i), proto.NodeRecord{Incarnation: 1, Address: netsim.Addr(i).String()}
			s.put(proto.NodeKey(proto.DefaultTenant, name), record.Encode(), 10*time.Second)
			s.network.Cut(netsim.Addr(2), netsim.Addr(i))
			s.network.Cut(netsim.Addr(1), netsim.Addr(i))
			index.Names = append(index.Names, name)
		}
		s.put(proto.NodeIndexKey(proto.DefaultTenant), index.Encode(), store.Forever)
		began := time.Now()
		second := s.start(nil, 2)[0]
		if _, met := second.cluster.Incarnation("n1"); !met {
			t.Error("Start returned before the node had joined its live peer")
		}
		awaitState(t, second, "ready")
		if took := time.Since(began); took < 2*time.Second || took > 2500*time.Millisecond {
			t.Errorf("ready after %s, want one connection timeout of 2s", took)
		}
		s.wantWhole(10*time.Second, first, second)
	})
}

// All nodes have the first one as their seed. It would otherwise become ready alone, without its keys' cached values.
func TestDiscoveryPrecedesReadinessOfRestartedSeed(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		seeded := func(c *Config) { c.Join = []string{netsim.Addr(1).String()} }
		first, second := s.start(seeded, 1)[0], s.start(seeded, 2)[0]
		s.wantWhole(2*time.Second, first, second)
		noError(t, first.Close())
		time.Sleep(time.Minute)
		first = s.start(seeded, 1)[0]
		for ready := false; !ready; ready, _ = first.Ready() {
			time.Sleep(time.Millisecond)
		}
		if _, met := first.cluster.Incarnation("n2"); !met {
			t.Error("the node was ready before it had joined its live peer")
		}
	})
}

func TestDiscoveryUnitesNodesThatStartWithoutTheStore(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		s.db.Inject(fake.Get|fake.Put, fake.Fail(store.ErrUnavailable))
		nodes := s.start(nil, 1, 2, 3)
		time.Sleep(3 * time.Second)
		s.db.Inject(fake.Get|fake.Put, nil)
		s.wantWhole(5*time.Second, nodes...)
	})
}

func TestDiscoveryNamesThePortToOpenAndHeals(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		s.network.Partition([]netip.AddrPort{netsim.Addr(1), netsim.Addr(2)}, []netip.AddrPort{netsim.Addr(3)})
		nodes := s.start(nil, 1, 2, 3)
		time.Sleep(12 * time.Second)
		at := netsim.Addr(3)
		s.wantProblem(nodes[0], "n3 at "+at.String(), fmt.Sprintf("open port %d on %s", at.Port(), at.Addr()))
		awaitState(t, nodes[2], "ready")
		s.wantLogoutSeen(nodes[2], nodes[0])
		s.wantLogoutSeen(nodes[0], nodes[2])
		s.network.Heal()
		s.wantWhole(25*time.Second, nodes...)
	})
}

func TestDiscoveryExplainsMixedConfigurations(t *testing.T) {
	for name, tt := range map[string]struct {
		change       func(*Config)
		plain, other string // in the problem of the default node, and of the changed one
	}{
		"secret file": {
			func(c *Config) { c.SecretFile = "my-secret" },
			"this node has the one in the store", "the one in my-secret",
		},
		"no gossip": {
			func(c *Config) { c.Gossip, c.Transport = "", nil },
			"n2 has gossip turned off", "this node has gossip turned",
		},
	} {
		t.Run(name, func(t *testing.T) {
			onSite(t, func(_ *testing.T, s *site) {
				plain, other := s.start(nil, 1)[0], s.start(tt.change, 2)[0]
				time.Sleep(12 * time.Second)
				s.wantProblem(plain, tt.plain)
				s.wantProblem(other, tt.other)
				s.wantLogoutSeen(plain, other)
				s.wantLogoutSeen(other, plain)
			})
		})
	}
}

func TestDiscoveryIgnoresALeftoverSecretFile(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		_, err := secret.File(filepath.Join(config.DefaultDir, secret.FileName)).Make()
		noError(t, err)
		s.wantWhole(2*time.Second, s.start(nil, 1)[0],
			s.start(func(c *Config) { c.Join = []string{netsim.Addr(1).String()} }, 2)[0],
			s.start(func(c *Config) { c.Gossip = "0.0.0.0:7946" }, 3)[0])
	})
}

func TestStoredSecretRotates(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		nodes := s.start(nil, 1, 2)
		s.wantWhole(2*time.Second, nodes...)
		old, fresh := nodes[0].keys.Secrets()[0], secret.New()
		for i, change := range []keyring.Change{
			{Step: keyring.Install, Secret: fresh.Encode()},
			{Step: keyring.Use, Fingerprint: fresh.Fingerprint()},
			{Step: keyring.Remove, Fingerprint: old.Fingerprint()},
		} {
			reports, err := nodes[1].keys.Change(t.Context(), change)
			if err != nil || slices.ContainsFunc(reports, func(n keyring.Node) bool { return n.Problem != "" }) {
				t.Fatalf("%s = %v, %v, want no problems", change.Step, reports, err)
			}
			nodes = append(nodes, s.start(nil, 3+i)...)
			time.Sleep(identity.CheckInterval)
			s.wantWhole(time.Second, nodes...)
		}
		if got := nodes[4].keys.Secrets(); !slices.Equal(got, []secret.Secret{fresh}) {
			t.Errorf("secrets = %v, want only %v", got, fresh)
		}
	})
}

func TestStoredSecretIsReplacedIfUnreadable(t *testing.T) {
	foreign, _ := encryption.Parse([]byte(secret.New().Encode()))
	for says, value := range map[string][]byte{
		"line 1 is not a secret": {},
		"line 2 is not a secret": []byte(secret.New().Encode() + "\nhunter2"),
		"more than 8 lines":      bytes.Repeat([]byte(secret.New().Encode()+"\n"), 1000),
		"encrypted with the key": foreign.Encrypt(secretsKey, []byte(secret.New().Encode())),
	} {
		onSite(t, func(t *testing.T, s *site) {
			first := s.start(nil, 1)[0]
			s.put(secretsKey, value, store.Forever)
			s.wantWhole(5*time.Second, first, s.start(nil, 2)[0])
			said := fmt.Sprint(s.logs.FilterMessageSnippet("replaced the cluster secret").All()[0].ContextMap())
			if !strings.Contains(said, says) || strings.Contains(said, "hunter2") {
				t.Errorf("log = %s, want %q, without the contents of the record", said, says)
			}
		})
	}
}

func TestStoredSecretAndAddressesAreEncrypted(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		withKeys := func(c *Config) { c.StoreKeyFile = "keys" }
		setKeys := func(lines ...string) encryption.Keys {
			text := []byte(strings.Join(lines, "\n"))
			noError(t, os.WriteFile("keys", text, 0o600))
			time.Sleep(2*reloadInterval + 2*identity.CheckInterval)
			keys, err := encryption.Parse(text)
			noError(t, err)
			return keys
		}
		previous := "none"
		setKeys(previous)
		nodes := s.start(withKeys, 1, 2)
		shared := nodes[0].keys.Secrets()[0]
		readable := func() (secret, address bool) {
			return strings.Contains(s.dump(), shared.Encode()), strings.Contains(s.dump(), netsim.Addr(1).String())
		}
		if secret, address := readable(); !secret || !address {
			t.Fatalf("without a key, the store shows the secret: %v, the address: %v, want both", secret, address)
		}
		for number := 3; number <= 4; number++ { // turn encryption on, then rotate the key
			next := secret.New().Encode()
			setKeys(previous, next)
			_, err := bulk.Encrypt(t.Context(), s.db, setKeys(next, previous), func() {})
			noError(t, err)
			setKeys(next)
			if secret, address := readable(); secret || address {
				t.Errorf("with a key, the store shows the secret: %v, the address: %v, want neither", secret, address)
			}
			nodes, previous = append(nodes, s.start(withKeys, number)...), next
			s.wantWhole(2*time.Second, nodes...)
		}
		if n := s.logs.FilterMessageSnippet("replaced the cluster secret").Len(); n > 0 {
			t.Errorf("the secret was unreadable %d times during the key rotation, want 0", n)
		}
		s.put(secretsKey, []byte(secret.New().Encode()), store.Forever) // forged without the key
		time.Sleep(2 * identity.CheckInterval)
		if s.wantWhole(0, nodes...); nodes[0].keys.Secrets()[0] != shared {
			t.Error("the nodes adopted a forged secret")
		}
	})
}

// Backups omit node records, and a restore keeps them.
func TestStoredSecretAndAddressesAreOnlyInNodeRecords(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		ctx, nodes := t.Context(), s.start(nil, 1, 2)
		s.wantWhole(2*time.Second, nodes...)
		s.wantLogoutSeen(nodes[0], nodes[1])
		s.wantStreams(nodes...)
		shared, publicKey := nodes[0].keys.Secrets()[0], string(nodes[0].cluster.PublicKey())
		var data strings.Builder
		noError(t, s.db.Snapshot(ctx, func(key proto.Key, value []byte, _ time.Time) error {
			if key.Kind != proto.KindNode {
				data.Write(value)
			}
			return nil
		}))
		for _, text := range []string{shared.Encode(), publicKey, netsim.Addr(1).String()} {
			if !strings.Contains(s.dump(), text) || strings.Contains(data.String(), text) {
				t.Errorf("%.6s… is missing in the store, or is in a record that backups copy", text)
			}
		}

		mark := func(m identity.Mark) {
			_, err := s.db.Put(ctx, identity.Key(), []byte(identity.NewID(m)), store.PutOptions{TTL: store.Forever})
			noError(t, err)
		}
		mark(identity.Partial)
		time.Sleep(identity.NoticeTime)
		mark(identity.Restored)
		nodes = append(nodes, s.start(nil, 3)...)
		s.wantWhole(5*time.Second, nodes...)
		if got := nodes[0].keys.Secrets()[0]; got != shared {
			t.Errorf("secret after a restore = %v, want %v", got, shared)
		}
		time.Sleep(2 * identity.CheckInterval)
		s.wantStreams(nodes...)
	})
}

func (s *site) empty() {
	var keys []proto.Key
	noError(s.t, s.db.Snapshot(s.t.Context(), func(key proto.Key, _ []byte, _ time.Time) error {
		keys = append(keys, key)
		return nil
	}))
	for _, key := range keys {
		noError(s.t, s.db.Delete(s.t.Context(), key, store.Any))
	}
}

func (s *site) wantNeverReady(n *Node, during time.Duration) {
	s.t.Helper()
	for began := time.Now(); time.Since(began) < during; time.Sleep(10 * time.Millisecond) {
		if ready, _ := n.Ready(); ready {
			s.t.Fatalf("%s is ready after %s, want never", n.Name(), time.Since(began))
		}
	}
}

// The running nodes must reach a node that knows nothing of the loss, or it would serve the empty store.
func TestDiscoveryTellsANewNodeThatTheStoreIsLost(t *testing.T) {
	seeded := func(c *Config) { c.Join = []string{netsim.Addr(1).String()} }
	for name, tt := range map[string]struct {
		change func(*Config)
		after  time.Duration // from the loss to the start
	}{
		"seed, at once":  {seeded, 0},
		"seed, later":    {seeded, 15 * time.Second},
		"no seed, soon":  {nil, 2100 * time.Millisecond},
		"no seed, later": {nil, 15 * time.Second},
	} {
		for phase := range 3 { // of the first node's renewals and store checks
			t.Run(fmt.Sprint(name, phase), func(t *testing.T) {
				onSite(t, func(t *testing.T, s *site) {
					s.wantWhole(time.Second, s.start(nil, 1)...)
					time.Sleep(time.Duration(phase)*time.Second + 500*time.Millisecond)
					s.empty()
					time.Sleep(tt.after)
					second := s.start(tt.change, 2)[0]
					s.wantNeverReady(second, 8*time.Second)
					awaitState(t, second, health.StoreLost.Name)
				})
			})
		}
	}
}

func TestNewStoreIsNotServedWhileASeedRefuses(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		seed := s.start(func(c *Config) { c.SecretFile = "my-secret" }, 1)[0]
		second := s.start(func(c *Config) { c.Join = []string{netsim.Addr(1).String()} }, 2)[0]
		s.wantNeverReady(second, 2*identity.NewStoreAge)
		noError(t, seed.Close())
		awaitState(t, second, "ready")
	})
}

func TestCrashedNodesDoNotDelayReadiness(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		noError(t, s.start(nil, 1)[0].Close())
		time.Sleep(identity.NewStoreAge + time.Second)
		s.put(proto.NodeIndexKey(proto.DefaultTenant), proto.NodeIndex{Names: []string{"dead"}}.Encode(), store.Forever)
		s.wantWhole(time.Second, s.start(nil, 2)...)
	})
}

func TestRemovedSecretStaysRemovedAfterARollback(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		nodes := s.start(nil, 1, 2)
		s.wantWhole(2*time.Second, nodes...)
		old, fresh := nodes[0].keys.Secrets()[0], secret.New()
		change := func(changes ...keyring.Change) {
			for _, c := range changes {
				_, err := nodes[0].keys.Change(t.Context(), c)
				noError(t, err)
			}
		}
		wantSecrets := func(want ...secret.Secret) {
			t.Helper()
			time.Sleep(2 * identity.CheckInterval)
			s.wantWhole(time.Second, nodes...)
			saved, err := nodes[0].keeper.Load()
			if got := nodes[0].keys.Secrets(); !slices.Equal(got, want) || !slices.Equal(saved, want) {
				t.Fatalf("secrets = %v, and in the store %v, %v, want %v", got, saved, err, want)
			}
		}
		change(keyring.Change{Step: keyring.Install, Secret: fresh.Encode()},
			keyring.Change{Step: keyring.Use, Fingerprint: fresh.Fingerprint()},
			keyring.Change{Step: keyring.Remove, Fingerprint: old.Fingerprint()})
		for i, earlier := range []string{old.Encode(), fresh.Encode() + "\n" + old.Encode()} {
			s.put(secretsKey, []byte(earlier), store.Forever)
			wantSecrets(fresh)
			if n := s.logs.FilterLevelExact(zap.ErrorLevel).FilterMessageSnippet("replaced the").Len(); n != i+1 {
				t.Errorf("%d errors were logged for %d rollbacks, want one each", n, i+1)
			}
		}
		change(keyring.Change{Step: keyring.Install, Secret: old.Encode()})
		wantSecrets(fresh, old)
	})
}

func TestDiscoveryAdvisesAdvertiseForEqualAddresses(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		n := s.start(nil, 1)[0]
		twin := liveness.Node{Name: "n2", Address: n.cluster.Address()}
		got := reachability{cluster: n.cluster}.diagnose(twin)
		if !strings.Contains(got, "--advertise") {
			t.Errorf("diagnose() = %q, want --advertise in it", got)
		}
	})
}

// This test uses sockets, because a node on the simulated network cannot advertise a wrong address.
func TestNodeThatCanOnlyDialOutStaysReady(t *testing.T) {
	core, logs := observer.New(zap.InfoLevel)
	s := &site{
		t: t, db: fake.NewStore(memory.New(memory.Options{})), logger: zap.New(core), logs: logs,
		network: netsim.New(netsim.Options{}),
	}
	t.Cleanup(s.network.Close)
	start := func(number int, advertise string) *Node {
		n := s.start(func(c *Config) { c.Transport, c.Gossip, c.Advertise = nil, "127.0.0.1:0", advertise }, number)[0]
		awaitState(t, n, "ready")
		return n
	}
	open, hidden := start(1, ""), start(2, "127.0.0.1:1")
	testkit.WaitFor(t, 30*time.Second, "a report with the address to open", func() bool {
		return slices.ContainsFunc(hidden.problems.Now(), func(p health.Problem) bool {
			return strings.Contains(p.Text, "no other node can connect to this node at 127.0.0.1:1 ")
		})
	})
	hidden.checkCluster()
	for _, n := range []*Node{open, hidden} {
		if ready, state := n.Ready(); !ready {
			t.Errorf("%s is %s, want ready", n.Name(), state)
		}
	}
	s.wantLogoutSeen(open, hidden)
}
