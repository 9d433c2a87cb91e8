package identity

import (
	"strings"
	"testing"

	"klatch/cluster"
	"klatch/proto"
)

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
		text := otherStore(append(test.others, test.self), instance{})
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
