package etcd_test

import (
	"fmt"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/embed"
	"go.etcd.io/etcd/server/v3/etcdserver/api/etcdhttp"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3client"
	"go.uber.org/zap"

	"klatch/internal/testkit"
	"klatch/store"
	"klatch/store/etcd"
)

// cluster is an in-process, three-member etcd cluster with one store per member.
type cluster struct {
	testing.TB
	members [3]*member
	peers   []string
	change  func(*embed.Config)
}

type member struct {
	name    string
	dir     string
	address string
	socket  net.Listener // nil after kill
	http    *http.Server
	etcd    *embed.Etcd
	client  *clientv3.Client
	store   *etcd.Store
}

// startCluster starts the members. change can adjust their configuration.
func startCluster(t testing.TB, change func(*embed.Config)) *cluster {
	t.Helper()
	c := &cluster{TB: t, change: change}
	for i := range c.members {
		m := &member{name: fmt.Sprint("m", i), dir: t.TempDir(), store: etcd.New(etcd.Options{})}
		m.address = testkit.ReserveAddress(t)
		m.listen(t)
		c.members[i] = m
		c.peers = append(c.peers, m.name+"=http://"+m.address)
	}
	c.startAll()
	t.Cleanup(func() {
		for _, m := range c.members {
			if err := m.store.Close(); err != nil {
				t.Error(err)
			}
			m.kill()
		}
	})
	return c
}

func (m *member) listen(t testing.TB) {
	t.Helper()
	var err error
	if m.socket, err = net.Listen("tcp", m.address); err != nil {
		t.Fatal(err)
	}
}

func (c *cluster) startAll() {
	c.Helper()
	var starting sync.WaitGroup
	for _, m := range c.members {
		starting.Go(func() { c.start(m) })
	}
	starting.Wait()
}

func (c *cluster) start(m *member) {
	if m.socket == nil {
		m.listen(c)
	}
	config := embed.NewConfig()
	config.Name, config.Dir = m.name, m.dir
	config.ListenPeerUrls, config.ListenClientUrls = nil, nil
	config.UnsafeNoFsync = true // only processes fail, not the machine
	config.AdvertisePeerUrls = []url.URL{{Scheme: "http", Host: m.address}}
	config.InitialCluster = strings.Join(c.peers, ",")
	config.ZapLoggerBuilder = embed.NewZapLoggerBuilder(zap.NewNop())
	c.change(config)
	running, err := embed.StartEtcd(config)
	if err != nil {
		c.Error(err)
		return
	}
	m.etcd, m.client = running, v3client.New(running.Server)
	m.http = &http.Server{Handler: etcdhttp.NewPeerHandler(zap.NewNop(), running.Server)}
	go m.http.Serve(m.socket)
	m.store.Use(m.client, running.Server.LeaderChangedNotify)
}

// kill stops a member without notifying its peers, and leaves its store without a client.
func (m *member) kill() {
	if m.etcd == nil {
		return
	}
	m.http.Close()
	m.socket.Close() // Serve may not own it yet
	m.store.Use(nil, nil)
	m.etcd.Server.HardStop()
	m.etcd.Close()
	m.socket, m.etcd = nil, nil
}

func (c *cluster) leader() *member {
	c.Helper()
	var leader *member
	testkit.WaitFor(c, maxWait, "there is a leader", func() bool {
		for _, m := range c.members {
			if m.etcd != nil && m.etcd.Server.Leader() == m.etcd.Server.MemberID() {
				leader = m
			}
		}
		return leader != nil
	})
	return leader
}

// TestWritesSurviveMemberFailures kills the leader, and then all members, while every store increments a shared
// counter.
func TestWritesSurviveMemberFailures(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	c := startCluster(t, func(*embed.Config) {})
	counter := key("counter")
	testkit.WaitFor(t, maxWait, "the cluster has begun", func() bool {
		_, err := c.members[0].store.Put(t.Context(), counter, []byte("0"), store.PutOptions{TTL: time.Hour})
		return err == nil
	})
	var (
		acknowledged, unknown, refused atomic.Int64
		stopping                       = make(chan struct{})
		counting                       sync.WaitGroup
	)
	for i := range 12 {
		counting.Go(func() {
			for s := c.members[i%3].store; ; {
				select {
				case <-stopping:
					return
				default:
				}
				switch err := increment(t.Context(), s, counter); kindOf(err) {
				case nil:
					acknowledged.Add(1)
				case store.ErrAmbiguous:
					unknown.Add(1)
				case store.ErrUnavailable:
					refused.Add(1)
				default:
					t.Error(err)
				}
			}
		})
	}
	progress := func() {
		t.Helper()
		before, began := acknowledged.Load(), time.Now()
		testkit.WaitFor(t, maxWait, "increments go on", func() bool { return acknowledged.Load() >= before+30 })
		t.Logf("30 increments after %s; %d unknown, %d refused",
			time.Since(began).Round(time.Millisecond), unknown.Load(), refused.Load())
	}
	progress()
	for range 2 {
		leader := c.leader()
		leader.kill()
		survivor := c.leader()
		leader.store.Use(survivor.client, survivor.etcd.Server.LeaderChangedNotify)
		progress()
		c.start(leader)
		progress()
	}
	for _, m := range c.members {
		m.kill()
	}
	c.startAll()
	progress()
	close(stopping)
	counting.Wait()
	t.Logf("%d acknowledged, %d unknown, %d refused", acknowledged.Load(), unknown.Load(), refused.Load())
	n := int64(value(t, c.members[0].store, counter))
	if n < acknowledged.Load() || n > acknowledged.Load()+unknown.Load() {
		t.Errorf("counter = %d, want %d plus up to %d ambiguous increments", n, acknowledged.Load(), unknown.Load())
	}
}
