package etcd_test

import (
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/embed"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3client"
	"go.uber.org/goleak"
	"go.uber.org/zap"

	"klatch/store"
	"klatch/store/etcd"
	"klatch/store/storetest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// server is an in-process, single-member etcd.
type server struct {
	*embed.Etcd
	client *clientv3.Client
}

// start starts an etcd with no listeners.
func start(t testing.TB) *server {
	t.Helper()
	s, _ := startWith(t, func(config *embed.Config) { config.MaxRequestBytes = 24 << 20 })
	return s
}

// startWith starts an etcd and returns it with its client address, if it has one.
func startWith(t testing.TB, change func(*embed.Config)) (*server, string) {
	t.Helper()
	config := embed.NewConfig()
	config.Dir = t.TempDir()
	config.ListenPeerUrls, config.ListenClientUrls = nil, nil
	config.UnsafeNoFsync = true
	config.ZapLoggerBuilder = embed.NewZapLoggerBuilder(zap.NewNop())
	change(config)
	running, err := embed.StartEtcd(config)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(running.Close)
	<-running.Server.ReadyNotify()
	address := ""
	if len(running.Clients) > 0 {
		address = running.Clients[0].Addr().String()
	}
	return &server{running, v3client.New(running.Server)}, address
}

// open returns a store on s that is closed when the test ends.
func (s *server) open(t testing.TB, opts etcd.Options) *etcd.Store {
	t.Helper()
	opened := etcd.New(opts)
	opened.Use(s.client, s.Server.LeaderChangedNotify)
	t.Cleanup(func() {
		if err := opened.Close(); err != nil {
			t.Error(err)
		}
	})
	return opened
}

func TestConformance(t *testing.T) {
	server, clock := start(t), newClock()
	storetest.Run(t, storetest.Harness{
		Open:    func(t *testing.T) store.Store { return server.open(t, etcd.Options{Now: clock.Now}) },
		Advance: clock.Advance,
	})
}
