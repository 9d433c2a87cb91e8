package main

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"

	"klatch/internal/server/browse"
	"klatch/internal/sys/clock"
)

func newTopKeys() *cobra.Command {
	var client nodeClient
	cmd := &cobra.Command{
		Use:   "keys",
		Short: "Show the largest, hottest and most contended keys, and quota usage",
		Long: `Rank the sessions, users, documents and Redis keys of the whole cluster. Finding the largest takes a scan
of the store, for which the command waits. Rates and counts cover the last one to two minutes. Requires the
admin scope.`,
		Example: "  klatch top keys\n  klatch top keys --tenant shop --limit 50",
		Args:    noArguments,
	}
	cmd.Flags().StringVar(&client.tenantName, "tenant", "", "`name` of the tenant (default: all tenants)")
	limit := cmd.Flags().Int("limit", browse.DefaultTop, "maximum `number` of rows in each table")
	return client.command(cmd, func(ctx context.Context, _ []string) error {
		for waited := false; ; waited = true {
			var top browse.Top
			text, err := client.get(ctx, fmt.Sprint("/v1/top?limit=", *limit), &top)
			switch {
			case err != nil:
				return err
			case !top.Scan.Pending:
				noteGaps(client.notes, top)
				return client.print(text, func(w io.Writer) { printTop(w, top) })
			case !waited:
				fmt.Fprintln(client.notes, "Scanning the store…")
			}
			if err := clock.Sleep(ctx, pollEvery); err != nil {
				return err
			}
		}
	})
}

// noteGaps says what the rankings omit.
func noteGaps(w io.Writer, top browse.Top) {
	if len(top.Missing) > 0 {
		fmt.Fprintf(w, "These nodes did not reply: %s.\n", listCell(strings.Join(top.Missing, ", ")))
	}
	if top.Scan.FromMemory {
		fmt.Fprintf(w, "The store cannot list its records. The largest are those in the memory of %s.\n",
			listCell(top.Scan.Node))
	}
	if top.Scan.Error != "" {
		fmt.Fprintf(w, "The largest may be incomplete: %s.\n", listCell(top.Scan.Error))
	}
}

func printTop(w io.Writer, top browse.Top) {
	table := func(title, columns string, items []browse.Ranked, figures func(browse.Ranked) string) {
		fmt.Fprintf(w, "%s\tKIND\tTENANT\t%s\n", title, columns)
		for _, r := range items {
			fmt.Fprintf(w, "%s\t%s\t%s\t%s\n", listCell(r.Name), listCell(r.Kind), listCell(r.Tenant), figures(r))
		}
		fmt.Fprintln(w)
	}
	table("LARGEST", "SIZE", top.Largest, func(r browse.Ranked) string { return humanize.Bytes(r.Bytes) })
	table("HOTTEST", "READS/S\tWRITES/S", top.Hottest, func(r browse.Ranked) string {
		return fmt.Sprintf("%.1f\t%.1f", r.Reads, r.Writes)
	})
	table("MOST CONTENDED", "LOCK WAITS\tCONFLICTS", top.Contended, func(r browse.Ranked) string {
		return fmt.Sprintf("%d\t%d", r.Waits, r.Conflicts)
	})
	fmt.Fprintln(w, "DATA\tTENANT\tUSED\tQUOTA")
	for _, q := range top.Quotas {
		limit := "-"
		if q.Limit > 0 {
			limit = fmt.Sprintf("%s (%.0f %% used)", humanize.Bytes(q.Limit), q.Percent())
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\n", listCell(q.Class), listCell(q.Tenant), humanize.Bytes(q.Bytes), limit)
	}
}
