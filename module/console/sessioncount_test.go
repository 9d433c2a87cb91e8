package console

import (
	"log/slog"
	"path/filepath"
	"testing"
	"time"

	"klatch"
	"klatch/cluster"
	"klatch/internal/module"
	"klatch/internal/testkit"
	"klatch/server"
	_ "klatch/store/sqlite"
)

func TestFirstNodeWithConsoleCountsSessions(t *testing.T) {
	store := "sqlite:" + filepath.Join(t.TempDir(), "klatch.db")
	consoles := map[string]*console{"n2": newConsole(), "n3": newConsole()}
	for _, name := range []string{"n1", "n2", "n3"} {
		var opts server.Options
		if c := consoles[name]; c != nil {
			opts.Modules = []server.Module{module.Factory(func() module.Module { return c })}
		}
		opened, err := klatch.Open(klatch.Config{
			Name: name, Store: store, Gossip: "127.0.0.1:0", Servers: server.New(opts),
			Settings: map[string]string{"admin": "127.0.0.1:0"}, Logger: slog.New(slog.DiscardHandler),
		})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = opened.Close() })
	}
	for name, c := range consoles {
		testkit.WaitFor(t, time.Minute, "three ready nodes", func() bool { return len(cluster.Ready(c.host.Bus)) == 3 })
		counter := sessionCounter{host: c.host}
		if got, want := counter.isFirst(t.Context()), name == "n2"; got != want {
			t.Errorf("%s counts = %t, want %t", name, got, want)
		}
	}
}
