//go:build e2e && linux

package bench

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"klatch/internal/testkit/netns"
	"klatch/internal/testkit/testcluster"
)

var maxLag = flag.String("max-lag", "10", "Redis's min-replicas-max-lag for Losses, in `seconds`")

// host is a network namespace with one member of a replicated store.
type host struct {
	*netns.Namespace
	ip     string
	member *testcluster.Process
}

// replicatedStore is a session store on three hosts.
type replicatedStore struct {
	hosts []*host
	env   []string // connects an application to the store
	// settle waits until all running members follow one primary or leader, and returns its host.
	settle func() *host
}

func attachHosts(b *testing.B, bridge *netns.Bridge) (hosts []*host) {
	for i := 1; i <= 3; i++ {
		h := &host{Namespace: bridge.Attach(b, fmt.Sprint("host", i)), ip: bridge.Address(i)}
		h.SetAddress(b, h.ip)
		hosts = append(hosts, h)
	}
	return hosts
}

func running(hosts []*host) []*host {
	return slices.DeleteFunc(slices.Clone(hosts), func(h *host) bool { return h.member.Exited() })
}

// partition drops the packets between victim and the other hosts. The applications still reach all three.
func (s replicatedStore) partition(b *testing.B, victim *host) (heal func()) {
	const chain = "add table ip faults\nadd chain ip faults input { type filter hook input priority 0; }\n"
	drop := func(from, to *host) {
		to.Command(b, chain+"add rule ip faults input ip saddr "+from.ip+" drop\n", "nft", "-f", "-")
	}
	for _, h := range s.hosts {
		if h != victim {
			drop(h, victim)
			drop(victim, h)
		}
	}
	return func() {
		for _, h := range s.hosts {
			h.Command(b, "", "nft", "delete table ip faults")
		}
	}
}

// startKlatchHosts starts three nodes on the embedded store. Like Redis here, they use neither TLS nor passwords.
func startKlatchHosts(b *testing.B, bridge *netns.Bridge) replicatedStore {
	hosts, cluster := attachHosts(b, bridge), testcluster.New(b, 3)
	store := cluster.InitEmbedded()
	for i, n := range cluster {
		n.Namespace = hosts[i]
		n.API = hosts[i].ip + ":7070"
		n.Admin = hosts[i].ip + ":7071"
		n.Gossip = hosts[i].ip + ":7946"
		n.Start("--store", store, "--insecure=http,api")
		hosts[i].member = n.Process
	}
	cluster.WaitHealthy()
	cluster.WaitThreeVoters()

	settle := func() (leader *host) {
		alive := slices.DeleteFunc(slices.Clone(cluster), (*testcluster.Node).Exited)
		alive.WaitHealthy()
		testcluster.Eventually(b, func() error {
			for i, n := range cluster {
				if !n.Exited() && n.Metric("klatch_store_leader") == 1 {
					leader = hosts[i]
					return nil
				}
			}
			return fmt.Errorf("none of %d nodes is the leader", len(alive))
		})
		return leader
	}
	return replicatedStore{hosts, []string{"KLATCH_NODES=" + nodeURLs(cluster)}, settle}
}

// sentinelConfig has the values of the tutorial in Sentinel's manual. The default would wait 30 seconds, not five.
const sentinelConfig = `protected-mode no
sentinel monitor sessions %s 6379 2
sentinel down-after-milliseconds sessions 5000
sentinel failover-timeout sessions 60000
sentinel parallel-syncs sessions 1
`

const redisConfig = `protected-mode no
appendonly yes
appendfsync always
repl-diskless-sync-delay 0
min-replicas-to-write 1
min-replicas-max-lag %s
`

// startRedisHosts starts the "basic setup with three boxes" of Sentinel's manual: Redis and a Sentinel on each host.
func startRedisHosts(b *testing.B, bridge *netns.Bridge) replicatedStore {
	hosts := attachHosts(b, bridge)
	// The primary is last, because a client that asked its Sentinel first would miss the failover during a partition.
	primary := hosts[2]
	for _, h := range slices.Backward(hosts) {
		config := fmt.Sprintf(redisConfig, *maxLag)
		if h != primary {
			config += "replicaof " + primary.ip + " 6379\n"
		}
		h.member = h.startRedis(b, config)
		h.member.WaitListening(h.ip + ":6379")
	}
	var sentinels []string
	for _, h := range hosts {
		address := h.ip + ":26379"
		h.startRedis(b, fmt.Sprintf(sentinelConfig, primary.ip), "--sentinel").WaitListening(address)
		sentinels = append(sentinels, address)
	}

	settle := func() (primary *host) {
		testcluster.Eventually(b, func() (err error) {
			primary, err = redisPrimary(running(hosts))
			return err
		})
		return primary
	}
	list := strings.Join(sentinels, ",")
	env := []string{
		"SESSIONS=sentinel", "SENTINELS=" + list, pythonAlternatives(b),
		"SPRING_DATA_REDIS_SENTINEL_MASTER=sessions", "SPRING_DATA_REDIS_SENTINEL_NODES=" + list,
	}
	return replicatedStore{hosts, env, settle}
}

func (h *host) startRedis(b *testing.B, config string, flags ...string) *testcluster.Process {
	cmd := exec.Command("redis-server", append([]string{"redis.conf"}, flags...)...)
	cmd.Dir = b.TempDir()
	check(b, os.WriteFile(filepath.Join(cmd.Dir, "redis.conf"), []byte(config), 0o600))
	return testcluster.StartWith(b, cmd, testcluster.Options{Name: "Redis on " + h.ip, Namespace: h})
}

// redisInfo returns a section of INFO, or the error's text. Sentinel closes a server's connections to change its role.
func (h *host) redisInfo(port, section string) string {
	var info []byte
	err := h.Do(func() (err error) {
		info, err = exec.Command("redis-cli", "-p", port, "info", section).Output()
		return err
	})
	if err != nil {
		return err.Error()
	}
	return string(info)
}

// redisPrimary returns the host that all others replicate, provided that their Sentinels agree and know each other.
func redisPrimary(hosts []*host) (*host, error) {
	i := slices.IndexFunc(hosts, func(h *host) bool {
		info := h.redisInfo("6379", "replication")
		return strings.Contains(info, "role:master") && strings.Count(info, "state=online") == len(hosts)-1
	})
	if i < 0 {
		return nil, fmt.Errorf("no primary has %d replicas", len(hosts)-1)
	}
	want := "status=ok,address=" + hosts[i].ip + ":6379,slaves=2,sentinels=3"
	for _, h := range hosts {
		if got := h.redisInfo("26379", "sentinel"); !strings.Contains(got, want) {
			return nil, fmt.Errorf("the Sentinel on %s reports %q, want %q", h.ip, got, want)
		}
	}
	return hosts[i], nil
}
