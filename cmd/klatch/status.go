package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"klatch/internal/server/console"
	"klatch/internal/sys/terminal"
)

func newStatus() *cobra.Command {
	var client nodeClient
	cmd := &cobra.Command{
		Use:     "status",
		Short:   "Show cluster health and the status of one node",
		Example: "  klatch status\n  klatch status --admin http://127.0.0.1:8003  # of klatch demo, which make run starts\n  klatch status -o json",
		Args:    noArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			answer, text, err := client.cluster(cmd.Context())
			if err != nil {
				return err
			}
			if client.form == "json" {
				return client.print(text, nil)
			}
			summary, _, err := client.overview(cmd.Context())
			if err != nil {
				return err
			}
			return terminal.New(client.out).Print(statusLines(summary, answer)...)
		},
	}
	addClientFlags(cmd, &client)
	return cmd
}

func statusLines(summary console.Summary, answer clusterAnswer) []terminal.Line {
	lines := []terminal.Line{summary.Headline()}
	for _, t := range summary.Troubles {
		if !slices.Contains(t.Nodes, answer.Node) { // this node's problems are listed below
			lines = append(lines, terminal.Line{Text: "  " + t.String()})
		}
	}
	if !answer.Ready {
		answer.State = "not ready: " + answer.State
	}
	if answer.Store != "" {
		answer.Store = "\n" + answer.Store
	}
	node := fmt.Sprintf("node %s is %s; members of its cluster: %d%s%s", answer.Node, answer.State, len(answer.Members), answer.Store, answer.Problems)
	for text := range strings.SplitSeq(node, "\n") {
		lines = append(lines, terminal.Line{Text: text})
	}
	return lines
}
