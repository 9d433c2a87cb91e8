package main

import (
	"fmt"
	"io"
	"net/http"

	"github.com/spf13/cobra"
)

func newMembers() *cobra.Command {
	var client nodeClient
	cmd := &cobra.Command{
		Use:   "members",
		Short: "List the members of the cluster",
		Example: "  klatch members\n  klatch members --admin http://127.0.0.1:8003  # of klatch demo, " +
			"which make run starts\n  klatch members -o json",
		Args: noArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			result, text, err := client.cluster(cmd.Context())
			if err != nil {
				return err
			}
			return client.print(text, func(w io.Writer) error {
				fmt.Fprintln(w, "NAME\tSTATE\tHTTP\tADMIN\tGOSSIP\tRELEASE")
				for _, m := range result.Members {
					fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%s\n", m.Name, m.State, m.HTTP, m.Admin, m.Address, m.Release)
				}
				return nil
			})
		},
	}
	addClientFlags(cmd, &client)
	cmd.AddCommand(newMembersRemove())
	return cmd
}

func newMembersRemove() *cobra.Command {
	var client nodeClient
	cmd := &cobra.Command{
		Use:   "remove NAME",
		Short: "Remove a failed node from the cluster permanently",
		Long: `Remove a failed node that will not return. Otherwise its peers keep trying to reach it for a day, and
the cluster secret cannot be rotated during that time. If the node held data of a cluster: store, another
node replaces it immediately. A node that was stopped with SIGTERM or klatch drain removes itself.`,
		Example: "  klatch members remove n3",
		Args:    arguments(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			body := map[string]any{"name": args[0]}
			text, err := client.call(cmd.Context(), http.MethodPost, "/v1/cluster/forget", body)
			if err != nil {
				return err
			}
			return client.print(text, func(w io.Writer) error {
				_, err := fmt.Fprintln(w, "removed")
				return err
			})
		},
	}
	addClientFlags(cmd, &client)
	return cmd
}
