package main

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"

	"github.com/spf13/cobra"

	"klatch/internal/cli"
)

func newDrain() *cobra.Command {
	var client cli.Client
	cmd := &cobra.Command{
		Use:   "drain [NODE]",
		Short: "Drain a node and shut it down gracefully",
		Long: `Drain the member named NODE, or else the node at --admin, and shut it down gracefully.

With --wait, the command ends once the node has stopped. Exit status 0 then means that its host may be
switched off. After any other, keep the node's disk, and read the message.`,
		Example: "  klatch drain n4\n  klatch drain --admin http://127.0.0.1:8012\n  klatch drain --now\n" +
			"  klatch drain --wait && sudo poweroff",
		Args: cli.Arguments(0, 1),
	}
	now := cmd.Flags().Bool("now", false, "wait only for the requests in flight, not for load balancers")
	wait := cmd.Flags().Bool("wait", false, "end only once the node has stopped, and its host may be switched off")
	return client.Command(cmd, func(ctx context.Context, args []string) error {
		query := url.Values{"node": args, "now": {strconv.FormatBool(*now)}}
		if *wait {
			return drainAndWait(ctx, &client, query)
		}
		var result struct{ Node string }
		text, err := client.Call(ctx, http.MethodPost, "/v1/cluster/drain?"+query.Encode(), nil, &result)
		if err != nil {
			return err
		}
		return client.Printf(text, "node %s is leaving; its process will exit. "+
			"Keep its data until the process has exited with status 0\n", result.Node)
	})
}

// drainAndWait has no timeout, because the node's drain-grace may be of any length.
func drainAndWait(ctx context.Context, client *cli.Client, query url.Values) error {
	query.Set("wait", "true")
	response, err := client.Open(ctx, http.MethodPost, "/v1/cluster/drain?"+query.Encode(), nil)
	if err != nil {
		return err
	}
	defer response.Close()
	text, err := io.ReadAll(io.LimitReader(response, 1<<10))
	if err != nil {
		return fmt.Errorf("read the result of the shutdown: %w", err)
	}
	var result struct{ Node string }
	if err := client.Decode(text, &result); err != nil {
		return err
	}
	return client.Printf(text, "node %s has stopped; its host may be switched off\n", result.Node)
}
