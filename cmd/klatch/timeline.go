package main

import (
	"context"
	"fmt"
	"io"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"

	"klatch/internal/cli"
	"klatch/internal/node/timeline"
	"klatch/internal/platform/terminal"
)

func newTimeline() *cobra.Command {
	var client cli.Client
	return client.Command(&cobra.Command{
		Use:   "timeline",
		Short: "Show when nodes joined, left, failed or had problems",
		Long: `Show the cluster's latest 50 changes of membership and its latest 50 changes of problems, oldest first.
Any node has them, also after its own restart and while the store is down. The nodes keep them in memory,
so the timeline starts anew once all nodes have been down at the same time.`,
		Example: `  klatch timeline
  klatch timeline | grep 'n2 failed'
  klatch timeline -o json`,
		Args: cli.NoArguments,
	}, func(ctx context.Context, _ []string) error {
		var result struct{ Events []timeline.Event }
		text, err := client.Get(ctx, "/v1/cluster/timeline", &result)
		if err != nil {
			return err
		}
		return client.Print(text, func(w io.Writer) {
			fmt.Fprintln(w, "TIME\tAGE\tEVENT")
			for _, e := range result.Events {
				at := e.Time.Format("2006-01-02 15:04:05 MST")
				fmt.Fprintf(w, "%s\t%s\t%s\n", at, humanize.Time(e.Time), terminal.Escape(e.Text))
			}
		})
	})
}
