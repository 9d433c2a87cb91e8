// Package etcdtest runs an etcd server inside a test process.
package etcdtest

import (
	"net/url"
	"testing"

	"go.etcd.io/etcd/server/v3/embed"
	"go.uber.org/zap"
)

// At returns a function that starts an etcd server on the given directory, replacing the previous server.
func At(t testing.TB, address string) func(dir string) {
	stop := func() {}
	t.Cleanup(func() { stop() })
	return func(dir string) {
		stop()
		config := embed.NewConfig()
		config.Dir, config.UnsafeNoFsync = dir, true
		config.ListenPeerUrls, config.ListenClientUrls = nil, []url.URL{{Scheme: "http", Host: address}}
		config.ZapLoggerBuilder = embed.NewZapLoggerBuilder(zap.NewNop())
		server, err := embed.StartEtcd(config)
		if err != nil {
			t.Fatal(err)
		}
		stop = server.Close
		<-server.Server.ReadyNotify()
	}
}
