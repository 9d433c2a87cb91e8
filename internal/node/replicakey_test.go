package node

import (
	"errors"
	"os"
	"slices"
	"testing"
	"time"

	"klatch/internal/storage/encryption"
	"klatch/internal/sys/secret"
	"klatch/internal/testkit"
	"klatch/internal/testkit/fake"
	"klatch/proto"
	"klatch/store"
)

var replicaSecretKey = proto.ReplicaSecretKey(proto.DefaultTenant)

// replicaSecret returns the record as it is stored.
func (s *site) replicaSecret() string {
	s.t.Helper()
	record, err := s.db.Store.Get(s.t.Context(), replicaSecretKey)
	noError(s.t, err)
	return string(record.Value)
}

// wantStreams waits until each node has as many streams as there are other nodes.
func (s *site) wantStreams(nodes ...*Node) {
	s.t.Helper()
	testkit.WaitFor(s.t, 10*time.Second, "the nodes have streams to each other only", func() bool {
		return !slices.ContainsFunc(nodes, func(n *Node) bool {
			return n.cluster.Stats().Streams.Peers != len(nodes)-1
		})
	})
}

func TestReplicaSecretIsInTheStoreOnceThereIsAPeer(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		noError(t, second(secret.File("my-secret").Make()))
		withFile := func(c *Config) { c.SecretFile = "my-secret" }
		nodes := s.start(withFile, 1)
		time.Sleep(2 * storeWatchInterval)
		if _, err := s.db.Get(t.Context(), replicaSecretKey); !errors.Is(err, store.ErrNotFound) {
			t.Errorf("Get(the replica secret of a single node) = %v, want ErrNotFound", err)
		}
		s.db.Inject(fake.Put, fake.Delay(20*time.Millisecond)) // all read before any has written
		nodes = append(nodes, s.start(withFile, 2, 3)...)
		s.wantStreams(nodes...)
		first := s.replicaSecret()
		if first == nodes[0].keys.Secrets()[0].Encode() {
			t.Error("the replica secret is the cluster secret")
		}

		noError(t, s.db.Delete(t.Context(), replicaSecretKey, store.Any))
		time.Sleep(2 * storeWatchInterval)
		if s.wantStreams(nodes...); s.replicaSecret() == first {
			t.Error("the nodes restored a deleted replica secret, want a new one")
		}
	})
}

// The third node has everything but the secret in the store.
func TestReplicaStreamsNeedTheSecretOfTheSameStore(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		nodes := s.start(nil, 1, 2)
		s.wantStreams(nodes...)
		other := s.start(withoutReplication, 3)[0]
		s.wantWhole(2*time.Second, append(nodes, other)...)
		time.Sleep(2 * storeWatchInterval)
		s.wantStreams(nodes...)
		stored, err := secret.Parse(s.replicaSecret())
		noError(t, err)
		id := other.cluster.Members()[0].Meta.StoreID
		for _, tt := range []struct {
			name string
			key  []byte
			want int
		}{
			{"the cluster secret", other.keys.Secrets()[0].StreamKey(id), 0},
			{"a copy of the store's file", stored.StreamKey(id + fileMark + "copy"), 0},
			{"the same store", stored.StreamKey(id), 2},
		} {
			other.cluster.SetStreamKey(tt.key)
			time.Sleep(time.Second)
			if got := other.cluster.Stats().Streams.Peers; got != tt.want {
				t.Errorf("streams with the key of %s = %d, want %d", tt.name, got, tt.want)
			}
		}
	})
}

func TestReplicaSecretIsEncrypted(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		noError(t, os.WriteFile("keys", []byte(secret.New().Encode()), 0o600))
		nodes := s.start(func(c *Config) { c.StoreKeyFile = "keys" }, 1, 2)
		for _, when := range []string{"at first", "after a forgery"} {
			time.Sleep(2 * storeWatchInterval)
			if s.wantStreams(nodes...); !encryption.Encrypted([]byte(s.replicaSecret())) {
				t.Errorf("%s, the replica secret is not encrypted", when)
			}
			s.put(replicaSecretKey, []byte(secret.New().Encode()), store.Forever)
		}
	})
}
