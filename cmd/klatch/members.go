package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"

	"github.com/spf13/cobra"

	"klatch/internal/admin"
	"klatch/internal/cli"
)

func newMembers() *cobra.Command {
	var client cli.Client
	cmd := &cobra.Command{
		Use:   "members",
		Short: "List the members of the cluster",
		Long: `List the members of the cluster. CACHE names the leader and the backup of the application caches.
With the embedded store, ROLE says which members hold the data, and LAG by how many log entries each
trails the others. The last line then says which failures the store tolerates.`,
		Example: `  klatch members
  klatch members --admin http://127.0.0.1:8003  # of klatch demo, which make run starts
  klatch members -o json`,
		Args: cli.NoArguments,
	}
	cmd.AddCommand(newMembersRemove())
	return client.Command(cmd, func(ctx context.Context, _ []string) error {
		var result admin.Status
		text, err := client.Get(ctx, "/v1/cluster", &result)
		if err != nil {
			return err
		}
		return client.Print(text, func(w io.Writer) { printMembers(w, result) })
	})
}

func printMembers(w io.Writer, status admin.Status) {
	embedded := status.FaultTolerance != nil
	var part string // the columns about the embedded store
	if embedded {
		part = "ROLE\tLAG\t"
	}
	fmt.Fprintf(w, "NAME\tSTATE\tHTTP\tADMIN\tGOSSIP\t%sCACHE\tRELEASE\n", part)
	for _, m := range status.Members {
		if embedded {
			part = describePart(m.StorePart)
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%s%s\t%s\n", m.Name, m.State,
			cmp.Or(m.HTTP, "-"), cmp.Or(m.Admin, "-"), cmp.Or(m.Address, "-"), part,
			cmp.Or(status.Cache.Of(m.Name), "-"), cmp.Or(m.Release, "-"))
	}
	if embedded {
		fmt.Fprintln(w, status.Store)
	}
}

// describePart returns the columns ROLE and LAG.
func describePart(part admin.StorePart) string {
	role, lag := cmp.Or(part.Role, "-"), "-"
	if part.Leader {
		role = "leader"
	}
	if part.Lag != nil {
		lag = fmt.Sprint(*part.Lag)
	}
	return role + "\t" + lag + "\t"
}

func newMembersRemove() *cobra.Command {
	var client cli.Client
	return client.Command(&cobra.Command{
		Use:   "remove NAME",
		Short: "Remove a failed node from the cluster permanently",
		Long: `Remove a failed node that will not return. Until then, its peers report it as failed, and the
cluster secret cannot be rotated. If the node held data of the embedded store, another
node replaces it immediately. A node that was stopped with SIGTERM or klatch drain removes itself.`,
		Example: "  klatch members remove n3",
		Args:    cli.Arguments(1, 1),
	}, func(ctx context.Context, args []string) error {
		text, err := client.Call(ctx, http.MethodPost, "/v1/cluster/remove", map[string]any{"name": args[0]}, nil)
		if err != nil {
			return err
		}
		return client.Printf(text, "removed\n")
	})
}
