package server

import (
	"testing"

	"klatch/cluster"
	"klatch/proto"
)

func TestRedisPeersHaveReachableAddresses(t *testing.T) {
	self := cluster.Member{Name: "a", Address: "10.0.0.1:7946", Self: true, Alive: true}
	self.Meta.Redis = "10.0.0.1:6380"
	for _, c := range []struct{ gossip, redis, want string }{
		{"10.0.0.2:7946", "192.168.0.2:6380", "192.168.0.2:6380"},
		{"10.0.0.2:7946", "0.0.0.0:6380", "10.0.0.2:6380"},
		{"[fd00::2]:7946", "[::]:6380", "[fd00::2]:6380"},
		{"10.0.0.2:7946", "b.example:16380", "b.example:16380"},
		{"10.0.0.1:7947", "127.0.0.1:6381", "127.0.0.1:6381"},
		{"127.0.0.2:7946", "127.0.0.2:6380", "127.0.0.2:6380"},
		{"10.0.0.2:7946", "127.0.0.1:6380", ""},
		{"10.0.0.2:7946", "", ""},
	} {
		meta := proto.NodeMeta{Redis: c.redis, State: proto.Ready}
		peers := redisPeers([]cluster.Member{
			self,
			{Name: "b", Address: c.gossip, Meta: meta, Alive: true},
			{Name: "failed", Address: c.gossip, Meta: meta},
		})
		got := ""
		for _, p := range peers {
			got += p.Address
		}
		if got != c.want {
			t.Errorf("redisPeers(gossip %q, redis %q) = %q, want %q", c.gossip, c.redis, got, c.want)
		}
	}
}
