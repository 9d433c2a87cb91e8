package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"klatch/internal/admin"
	"klatch/internal/cli"
	"klatch/internal/platform/terminal"
	"klatch/internal/sessiondb/races"
)

func newSessionConflicts() *cobra.Command {
	var client cli.Client
	return client.TenantCommand(&cobra.Command{
		Use:   "conflicts",
		Short: "List the routes whose concurrent requests conflict, or wait for turns",
		Long: `List the routes whose concurrent requests conflict, or wait for turns.

The route that saved second has overwritten the change of the first, or its own change was dropped or refused. Each
node keeps a route's counts in memory, until a day after its last conflict.`,
		Example: "  klatch session conflicts\n  klatch session conflicts --tenant acme -o json",
		Args:    cli.NoArguments,
	}, func(ctx context.Context, _ []string) error {
		var conflicts admin.Conflicts
		text, err := client.Get(ctx, "/v1/conflicts", &conflicts)
		if err != nil {
			return err
		}
		return client.Print(text, func(w io.Writer) { writeConflicts(w, conflicts) })
	})
}

func writeConflicts(w io.Writer, conflicts admin.Conflicts) {
	if len(conflicts.Unreachable) > 0 {
		fmt.Fprintf(w, "The conflicts on %s are missing. Those nodes did not respond.\n",
			strings.Join(conflicts.Unreachable, ", "))
	}
	if len(conflicts.Waits) > 0 {
		writeWaits(w, conflicts.Waits)
		fmt.Fprintln(w)
	}
	if len(conflicts.Races) == 0 {
		fmt.Fprintln(w, "No recent conflicts.")
		return
	}
	for _, race := range conflicts.Races {
		writeRace(w, race)
		fmt.Fprintln(w)
	}
	for _, setting := range races.LockPaths(conflicts.Races) {
		fmt.Fprintf(w, "To lock the paths, add to the application's settings: %s\n\n", setting)
	}
	fmt.Fprintln(w, races.Advice)
}

func writeRace(w io.Writer, race races.Race) {
	fmt.Fprintf(w, "Conflicts over %s:\n", race.Subject())
	fmt.Fprintln(w, "  SAVED FIRST\tSAVED SECOND\tOVERWROTE\tWAS DROPPED\tWAS REFUSED\tLAST")
	for _, e := range race.Routes {
		var first []string
		for _, route := range e.First {
			first = append(first, terminal.Escape(route.String()))
		}
		fmt.Fprintf(w, "  %s\t%s\t%d\t%d\t%d\t%s\n", cmp.Or(strings.Join(first, ", "), "-"),
			terminal.Escape(e.String()), e.Overwritten, e.Dropped, e.Refused, e.Last.Format(time.RFC3339))
	}
	if cure := race.Cure(); cure != "" {
		fmt.Fprintln(w, terminal.Escape(cure))
	}
}

func writeWaits(w io.Writer, waits []races.Waiting) {
	fmt.Fprintln(w, "Waits for a turn:")
	fmt.Fprintln(w, "  ROUTE\tWAITED FOR\tGRANTED\tGAVE UP\tMEAN WAIT\tLAST")
	for _, e := range waits {
		fmt.Fprintf(w, "  %s\t%s\t%d\t%d\t%s\t%s\n", terminal.Escape(e.String()), terminal.Escape(e.Holder.String()),
			e.Granted, e.GaveUp, e.Mean(), e.Last.Format(time.RFC3339))
	}
	fmt.Fprintln(w, races.WaitAdvice)
}
