// Command application is a Go program that embeds a klatch node, for the lifecycle test. It takes the arguments of
// klatch serve, as --KEY=VALUE, and runs until SIGTERM. With the command "revoke USER" in place of "serve", it revokes
// the user's sessions and exits, as a cron job would.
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
	node, err := klatch.Open(klatch.Config{Settings: settings, Servers: server.New(server.Options{}), Logger: slog.Default()})
	if err != nil {
		log.Fatal(err)
	}
	if os.Args[1] == "revoke" {
		if _, err := node.Sessions().RevokeAll(ctx, os.Args[2]); err != nil {
			log.Fatal(err)
		}
	} else {
		<-ctx.Done()
	}
	if err := node.Close(); err != nil {
		log.Fatal(err)
	}
}
