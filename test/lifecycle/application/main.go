// Command application is a Go program with an embedded klatch node, used by the lifecycle test. It takes the flags of
// klatch serve as --KEY=VALUE and runs until SIGTERM. Given "revoke USER" instead of "serve", it revokes the user's
// sessions and exits, like a cron job. Given "put ID", it does the same for a write of "new" to a document.
package main

import (
	"cmp"
	"context"
	"log"
	"log/slog"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"klatch"
	"klatch/module/backup"
	"klatch/module/redis"
	"klatch/server"
	_ "klatch/store/couchbase"
	_ "klatch/store/embedded/client"
	_ "klatch/store/postgres"
)

// shortFlags maps the short flags of klatch serve to their settings.
var shortFlags = map[string]string{
	"--store": "store.url", "--redis": "redis.listen", "--proxy": "proxy.listen", "--origin": "origin.url",
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	settings := map[string]string{}
	for _, argument := range os.Args[2:] {
		if key, value, ok := strings.Cut(argument, "="); ok {
			settings[cmp.Or(shortFlags[key], strings.TrimPrefix(key, "--"))] = value
		}
	}
	servers := server.New(server.Options{Modules: []server.Module{redis.New(), backup.New()}})
	node, err := klatch.Open(klatch.Config{
		Application: "default",
		Settings:    settings, Servers: servers, Logger: slog.Default(),
	})
	if err != nil {
		log.Fatal(err)
	}
	switch os.Args[1] {
	case "revoke":
		err = node.Sessions().LogoutUser(ctx, os.Args[2])
	case "put":
		err = node.Documents().Update(ctx, os.Args[2], func(d *klatch.Document) error {
			d.Body = []byte("new")
			return nil
		})
	default:
		<-ctx.Done()
	}
	if err != nil {
		log.Fatal(err)
	}
	if err := node.Close(); err != nil {
		log.Fatal(err)
	}
}
