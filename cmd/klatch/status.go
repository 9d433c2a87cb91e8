package main

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"klatch/internal/admin"
	"klatch/internal/cli"
	"klatch/internal/node/agent"
	"klatch/internal/platform/terminal"
	"klatch/proto"
)

func newStatus() *cobra.Command {
	var client cli.Client
	return client.Command(&cobra.Command{
		Use:   "status",
		Short: "Show cluster health and the status of one node",
		Example: `  klatch status
  klatch status --admin http://127.0.0.1:8003  # of klatch demo, which make run starts
  klatch status -o json`,
		Args: cli.NoArguments,
	}, func(ctx context.Context, _ []string) error {
		var result admin.Status
		if _, err := client.Get(ctx, "/v1/cluster", &result); err != nil {
			return err
		}
		var summary admin.Overview
		if _, err := client.Get(ctx, "/v1/overview", &summary); err != nil {
			return err
		}
		if client.Format == "json" {
			return client.Print(struct {
				admin.Status
				Sessions  agent.SessionCount `json:"sessions"`
				Unchecked []string           `json:"unchecked,omitempty"`
				Racing    []string           `json:"racing,omitempty"`
			}{result, summary.Sessions, summary.Unchecked, summary.Racing}, nil)
		}
		return terminal.New(client.Out).Print(statusLines(summary, result)...)
	})
}

func statusLines(summary admin.Overview, result admin.Status) []terminal.Line {
	headline := terminal.Line{Style: terminal.Red, Text: summary.Sentence}
	if summary.Well {
		headline.Style = terminal.Green
	}
	lines := []terminal.Line{headline}
	for _, p := range summary.Problems {
		if !slices.Contains(p.Nodes, result.Node) { // this node's problems are listed below
			lines = append(lines, terminal.Line{Text: "  " + p.String()})
		}
	}
	if !result.Ready {
		result.State = "not ready: " + result.State
	}
	if result.Store != "" {
		result.Store = "\n" + result.Store
	}
	node := fmt.Sprintf("node %s is %s; members of its cluster: %d%s%s",
		result.Node, result.State, len(result.Members), result.Store, formatProblems(result.Problems))
	for text := range strings.SplitSeq(node, "\n") {
		lines = append(lines, terminal.Line{Text: text})
	}
	lines = append(lines, terminal.Line{Text: describeSessions(summary.Sessions, time.Now())})
	if roles := result.Cache.Sentence(); roles != "" {
		lines = append(lines, terminal.Line{Text: roles})
	}
	if summary.Usage != "" {
		lines = append(lines, terminal.Line{Text: "Stored data: " + summary.Usage})
	}
	if len(summary.Unchecked) > 0 {
		lines = append(lines, terminal.Line{Text: describeUnchecked(summary.Unchecked)})
	}
	if len(summary.Racing) > 0 {
		lines = append(lines, terminal.Line{Text: describeRacing(summary.Racing)})
	}
	if !summary.Well {
		lines = append(lines, terminal.Line{Text: "To see when each problem began, run klatch timeline."})
	}
	return lines
}

func nameSome(tenants []string) string {
	const maxNamed = 5
	names := strings.Join(tenants[:min(len(tenants), maxNamed)], ", ")
	if len(tenants) > maxNamed {
		names += fmt.Sprintf(" and %d more", len(tenants)-maxNamed)
	}
	return names
}

func describeRacing(tenants []string) string {
	const lost = "Concurrent requests have lost changes to their sessions in the last hour"
	const cure = ". For the routes and the cure, run klatch session conflicts"
	if slices.Equal(tenants, []string{proto.DefaultTenant}) {
		return lost + cure + "."
	}
	return lost + ", in these tenants: " + nameSome(tenants) + cure + " --tenant NAME."
}

func describeUnchecked(tenants []string) string {
	return "Tenants whose recent saves named no snapshot: " + nameSome(tenants) + ". " +
		"Their concurrent requests are merged unchecked, which a visitor can exploit. " +
		"Make their clients send one; see docs/topics/concurrent-requests.md."
}

func describeSessions(s agent.SessionCount, now time.Time) string {
	if s.Counted.IsZero() {
		return fmt.Sprintf("Sessions: about %d in use on the running nodes; the store may hold more.", s.Count)
	}
	return fmt.Sprintf("Sessions: about %d, counted %s ago.", s.Count, max(now.Sub(s.Counted), 0).Round(time.Second))
}
