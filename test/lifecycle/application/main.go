// Command application is a Go program with an embedded klatch node, used by the lifecycle test. It takes the flags of
// klatch serve as --KEY=VALUE and runs until SIGTERM. Given "revoke USER" instead of "serve", it revokes the user's
// sessions and exits, like a cron job.
package main

import (
	"context"
	"log"
	"log/slog"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"klatch"
	"klatch/server"
	_ "klatch/store/cluster"
	_ "klatch/store/couchbase"
	_ "klatch/store/postgres"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	settings := map[string]string{}
	for _, argument := range os.Args[2:] {
		if key, value, ok := strings.Cut(argument, "="); ok {
			settings[strings.TrimPrefix(key, "--")] = value
		}
	}
	node, err := klatch.Open(klatch.Config{
		Settings: settings, Servers: server.New(server.Options{}), Logger: slog.Default(),
	})
	if err != nil {
		log.Fatal(err)
	}
	if os.Args[1] == "revoke" {
		if err := node.Sessions().RevokeAll(ctx, os.Args[2]); err != nil {
			log.Fatal(err)
		}
	} else {
		<-ctx.Done()
	}
	if err := node.Close(); err != nil {
		log.Fatal(err)
	}
}
