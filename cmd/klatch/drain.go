package main

import (
	"fmt"
	"io"
	"net/http"

	"github.com/spf13/cobra"
)

func newDrain() *cobra.Command {
	return newDeparture("drain", "Drain a node and shut it down gracefully")
}

func newLeave() *cobra.Command {
	return newDeparture("leave", "Shut a node down as soon as its requests in flight finish")
}

// newDeparture returns the drain or leave command. Both stop a node.
func newDeparture(verb, short string) *cobra.Command {
	var client nodeClient
	cmd := &cobra.Command{
		Use:     verb,
		Short:   short,
		Example: "  klatch " + verb + " --admin http://127.0.0.1:8012",
		Args:    noArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			text, err := client.call(cmd.Context(), http.MethodPost, "/v1/cluster/"+verb, nil)
			if err != nil {
				return err
			}
			return client.print(text, func(w io.Writer) error {
				_, err := fmt.Fprintln(w, "the node is leaving; its process will exit. "+
					"Keep its data until the process has exited with status 0")
				return err
			})
		},
	}
	addClientFlags(cmd, &client)
	return cmd
}
