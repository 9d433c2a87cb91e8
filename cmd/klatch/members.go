package main

import (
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
		return client.Print(text, func(w io.Writer) {
			fmt.Fprintln(w, "NAME\tSTATE\tHTTP\tADMIN\tGOSSIP\tRELEASE")
			for _, m := range result.Members {
				fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%s\n", m.Name, m.State, m.HTTP, m.Admin, m.Address, m.Release)
			}
		})
	})
}

func newMembersRemove() *cobra.Command {
	var client cli.Client
	return client.Command(&cobra.Command{
		Use:   "remove NAME",
		Short: "Remove a failed node from the cluster permanently",
		Long: `Remove a failed node that will not return. Otherwise its peers keep trying to reach it for a day, and
the cluster secret cannot be rotated during that time. If the node held data of the embedded store, another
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
