package console

import (
	"fmt"
	"log/slog"
	"path/filepath"
	"testing"
	"time"

	"klatch"
	"klatch/cluster"
	"klatch/internal/module"
	"klatch/internal/node"
	"klatch/internal/record"
	"klatch/internal/sessiondb"
	"klatch/internal/testkit"
	"klatch/proto"
	"klatch/server"
	"klatch/store"
	"klatch/store/memory"
	_ "klatch/store/sqlite"
)

func TestFirstNodeWithConsoleCountsSessions(t *testing.T) {
	url := "sqlite:" + filepath.Join(t.TempDir(), "klatch.db")
	consoles := map[string]*console{"n2": newConsole(), "n3": newConsole()}
	for _, name := range []string{"n1", "n2", "n3"} {
		var opts server.Options
		if c := consoles[name]; c != nil {
			opts.Modules = []server.Module{module.Factory(func() module.Module { return c })}
		}
		opened, err := klatch.Open(klatch.Config{
			Application: "default",
			Name:        name, Store: url, Gossip: "127.0.0.1:0", Servers: server.New(opts),
			Settings: map[string]string{"admin": "127.0.0.1:0"}, Logger: slog.New(slog.DiscardHandler),
		})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = opened.Close() })
	}
	for _, c := range consoles {
		testkit.WaitFor(t, time.Minute, "three ready nodes", func() bool { return len(cluster.Ready(c.host.Bus)) == 3 })
	}
	for name, c := range consoles {
		counter := sessionCounter{host: c.host}
		if got, want := counter.isFirst(t.Context()), name == "n2"; got != want {
			t.Errorf("%s counts = %t, want %t", name, got, want)
		}
	}
}

func TestSessionCountOmitsEndedSessions(t *testing.T) {
	s := memory.New(memory.Options{})
	defer s.Close()
	records := record.New(record.Options{Store: s})
	defer records.Close()
	counter := sessionCounter{host: &module.Host{Parts: &node.Parts{
		Driver: s, ScanStore: s, Records: records, Paused: func() bool { return false },
	}}}
	ends := []*proto.End{nil, {Deleted: true}, nil, {Successor: "next"}}
	for _, stored := range []int{0, 4, 2 * sampleRecords} {
		for i := range stored {
			key := proto.NewKey(proto.DefaultTenant, proto.KindSession, fmt.Sprintf("%04d", i))
			session := proto.Session{End: ends[i%len(ends)]}
			if _, err := s.Put(t.Context(), key, session.Encode(), store.PutOptions{TTL: time.Hour}); err != nil {
				t.Fatal(err)
			}
		}
		if got, err := counter.count(t.Context(), proto.DefaultTenant); got != stored/2 || err != nil {
			t.Errorf("count() = %d, %v, want %d", got, err, stored/2)
		}
	}
}

func TestSessionCountOmitsLoggedOutSessionsDuringTheSweep(t *testing.T) {
	const epoch, current = 7, 2 * sampleRecords
	for _, sweptUpTo := range []string{"", "9", "Z"} {
		s := memory.New(memory.Options{})
		t.Cleanup(func() { _ = s.Close() })
		records := record.New(record.Options{Store: s})
		t.Cleanup(records.Close)
		put := func(key proto.Key, value []byte) {
			if _, err := s.Put(t.Context(), key, value, store.PutOptions{TTL: time.Hour}); err != nil {
				t.Fatal(err)
			}
		}
		put(proto.TenantEpochKey(proto.DefaultTenant), (&proto.TenantEpoch{Version: epoch}).Encode())
		for i := range 10 * current {
			key := proto.NewKey(proto.DefaultTenant, proto.KindSession, sessiondb.Secret(fmt.Sprint(i)).ID())
			if i < current {
				put(key, (&proto.Session{TenantEpoch: epoch}).Encode())
			} else if key.ID > sweptUpTo {
				put(key, (&proto.Session{}).Encode())
			}
		}
		counter := sessionCounter{host: &module.Host{Parts: &node.Parts{
			Driver: s, ScanStore: s, Records: records, Paused: func() bool { return false },
		}}}
		got, err := counter.count(t.Context(), proto.DefaultTenant)
		if got < current*3/4 || got > current*5/4 || err != nil {
			t.Errorf("swept up to %q: count() = %d, %v, want about %d", sweptUpTo, got, err, current)
		}
	}
}
