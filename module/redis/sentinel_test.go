package redis

import (
	"fmt"
	"io"
	"net"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"klatch"
	"klatch/cluster"
	"klatch/internal/testkit/fake"
	"klatch/internal/testkit/moduletest"
	"klatch/module/redis/internal/resp"
	"klatch/proto"
	"klatch/store"
)

func TestRedisPeersHaveReachableAddresses(t *testing.T) {
	self := cluster.Member{Name: "a", Address: "10.0.0.1:7946", Self: true, Alive: true}
	self.Meta.Endpoint = "10.0.0.1:6380"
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
		meta := proto.NodeMeta{Endpoint: c.redis, State: proto.Ready}
		peers := redisPeers(resp.Node{}, []cluster.Member{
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

func TestRedisPeersIncludePublishedContainerPorts(t *testing.T) {
	peers := redisPeers(resp.Node{Address: "127.0.0.1:6381"}, []cluster.Member{
		{Address: "172.17.0.2:7946", Self: true, Alive: true},
		{Address: "172.17.0.3:7946", Meta: proto.NodeMeta{Endpoint: "127.0.0.1:6382"}, Alive: true},
	})
	if len(peers) != 1 || peers[0].Address != "127.0.0.1:6382" {
		t.Errorf("redisPeers() = %v, want 127.0.0.1:6382", peers)
	}
}

func TestRedisPeerWithAnotherStoreIsNotReady(t *testing.T) {
	for self, want := range map[resp.Node]bool{{Ready: true}: false, {Draining: true}: false, {}: true} {
		peers := redisPeers(self, []cluster.Member{
			{Meta: proto.NodeMeta{StoreID: "a"}, Self: true, Alive: true},
			{Meta: proto.NodeMeta{StoreID: "b", Endpoint: "b:6380", State: proto.Ready}, Alive: true},
		})
		if len(peers) != 1 || peers[0].Ready != want {
			t.Errorf("redisPeers(%+v) = %+v, want one peer with Ready = %v", self, peers, want)
		}
	}
}

func TestRedisPortAdvertisesItselfAndCountsUnsupportedCommands(t *testing.T) {
	p := new(port)
	n := moduletest.Start(t, only(p), klatch.Config{Settings: map[string]string{
		"redis.listen": "127.0.0.1:0", "redis.advertise": "web1.example:16380",
	}})
	c, err := net.Dial("tcp", n.Address("redis"))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	_ = c.SetDeadline(time.Now().Add(time.Minute))
	if _, err := io.WriteString(c, "sentinel masters\r\nxadd\r\nquit\r\n"); err != nil {
		t.Fatal(err)
	}
	replies, _ := io.ReadAll(c)
	want := "mymaster $2 ip $12 web1.example $4 port $5 16380"
	if got := strings.ReplaceAll(string(replies), "\r\n", " "); !strings.Contains(got, want) {
		t.Errorf("replies = %q, want %q in them", got, want)
	}
	if got, want := p.host.Bus.Members()[0].Meta.Endpoint, "web1.example:16380"; got != want {
		t.Errorf("gossiped address = %q, want %q", got, want)
	}
	metrics := httptest.NewRecorder()
	n.Server.Metrics().ServeHTTP(metrics, httptest.NewRequest("GET", "/", nil))
	want = `klatch_redis_unsupported_commands_total{command="xadd"} 1`
	if !strings.Contains(metrics.Body.String(), want) {
		t.Errorf("the metrics lack %s", want)
	}
}

func TestSentinelsAgreeAndClientsLeaveANodeThatCannotServe(t *testing.T) {
	onSite(t, 1, func(t *testing.T, s *site) {
		var all []*member
		expectMaster := func(host string) {
			t.Helper()
			for _, m := range all {
				m.connect().expect("SENTINEL get-master-addr-by-name app", host+" 6380")
			}
		}
		for _, n := range []int{2, 3, 1} {
			all = append(all, s.start(n, serving, fmt.Sprintf("redis.advertise=n%d:6380", n)))
			s.await(all...)
			expectMaster("n2")
		}
		stranded, healthy := all[0].connect(), all[1].connect()
		all[0].Inject(anyMethod, fake.Fail(store.ErrUnavailable))
		stranded.expectPush("-EOF")
		all[0].connect().expectPush("-EOF")
		expectMaster("n3")
		healthy.expect("SET k v", "OK")

		all[0].Inject(anyMethod, nil)
		time.Sleep(time.Minute)
		expectMaster("n2")
		returned := all[0].connect()
		time.Sleep(2 * disconnectAfter)
		returned.expect("GET k", "v")
	})
}
