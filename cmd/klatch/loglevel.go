package main

import (
	"context"
	"net/http"
	"net/url"
	"strings"

	"github.com/spf13/cobra"

	"klatch/internal/admin"
	"klatch/internal/cli"
)

func newLogLevel() *cobra.Command {
	var client cli.Client
	return client.Command(&cobra.Command{
		Use:   "log-level LEVEL [NODE]",
		Short: "Change the log level of a running node",
		Long: `Set the log level of the member named NODE, or else of the node at --admin. LEVEL is debug, info, warn
or error. A restart restores the setting log.level.`,
		Example: "  klatch log-level debug n2\n  klatch log-level info n2",
		Args:    cli.Arguments(1, 2),
	}, func(ctx context.Context, args []string) error {
		level := strings.ToLower(args[0])
		if err := admin.CheckLogLevel(level); err != nil {
			return cli.Usagef("%w, as in klatch log-level debug n2", err)
		}
		path := "/v1/cluster/log-level?" + url.Values{"node": args[1:]}.Encode()
		var change admin.LogLevelChange
		text, err := client.Call(ctx, http.MethodPost, path, map[string]any{"level": level}, &change)
		if err != nil {
			return err
		}
		return client.Printf(text, "node %s logs at level %s until it restarts; the level was %s\n",
			change.Node, change.Level, change.Previous)
	})
}
