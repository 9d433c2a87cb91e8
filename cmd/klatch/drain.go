package main

import (
	"context"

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
	return client.command(&cobra.Command{
		Use:     verb,
		Short:   short,
		Example: "  klatch " + verb + " --admin http://127.0.0.1:8012",
		Args:    noArguments,
	}, func(ctx context.Context, _ []string) error {
		return client.changeCluster(ctx, verb, nil,
			"the node is leaving; its process will exit. Keep its data until the process has exited with status 0")
	})
}
