package command

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"klatch/internal/cli"
	"klatch/internal/terminal"
	"klatch/module/proxy/internal/inspect"
)

func newExplain() *cobra.Command {
	var client cli.Client
	var request inspect.CacheRequest
	cmd := &cobra.Command{
		Use:   "explain URL",
		Short: "Show whether a request is served from the cache, and why or why not",
		Long: `Show how each node would handle a request: the rules that match, the cache key, the cached
responses, and why the origin's latest response was not cached. The URL's host selects the tenant.
Without --fetch, nothing is sent to the origin.`,
		Example: `  klatch cache explain https://shop.example/tea
  klatch cache explain https://shop.example/tea -H 'Cookie: cart=1' --fetch`,
		Args: cli.Arguments(1, 1),
	}
	cmd.Flags().StringArrayVarP(&request.Headers, "header", "H", nil,
		"request `header`, as 'Name: value'; may be repeated")
	cmd.Flags().StringVarP(&request.Method, "method", "X", http.MethodGet, "request `method`")
	cmd.Flags().BoolVar(&request.Fetch, "fetch", false, "first send the request through the proxy; GET and HEAD only")
	return client.Command(cmd, func(ctx context.Context, args []string) error {
		request.URL = args[0]
		if _, err := request.HTTP(ctx); err != nil {
			return cli.Usagef("%w (see klatch cache explain --help)", err)
		}
		var x inspect.Explanation
		text, err := client.Call(ctx, http.MethodPost, "/v1/cache/explain", request, &x)
		if err != nil {
			return err
		}
		return client.Print(text, func(w io.Writer) { writeExplanation(w, x) })
	})
}

func writeExplanation(w io.Writer, x inspect.Explanation) {
	row := func(label, value string) {
		if value != "" {
			fmt.Fprintf(w, "%s\t%s\n", label, terminal.Escape(value))
		}
	}
	fmt.Fprintln(w, x.Summary)
	routes := x.Routes()
	for _, route := range routes {
		fmt.Fprintln(w)
		if len(routes) > 1 {
			row("on", route.Node)
		}
		row("tenant", x.Tenant+", with "+route.Rules.Source.Describe())
		row("matched", cmp.Or(strings.Join(route.Matched.Rules, ", "), "no rule"))
		row("may match", strings.Join(route.Matched.Pending, ", "))
		row("actions", string(route.Matched.Actions))
		row("key", route.Key)
		row("origin", route.Origin)
	}
	fmt.Fprintln(w)
	for _, node := range x.Nodes {
		row(node.Node, string(node.Outcome)+": "+node.Reason)
		for _, e := range node.Entries {
			mark := "other variant"
			if e.Selected {
				mark = "this variant"
			}
			row("", fmt.Sprintf("%s (%s): status %d, %d bytes in %s, %s",
				mark, cmp.Or(e.Variant, "all requests"), e.Status, e.Bytes, e.Tier(), e.Times()))
		}
		for _, n := range node.NotStored {
			row("", fmt.Sprintf("not stored at %s, for a request %s: %s",
				n.At.Local().Format(time.DateTime), n.Requests, n.Response()))
			row("", "  "+n.Reason)
		}
	}
	for _, node := range x.Unconfirmed {
		row(node, "no reply")
	}
	if x.Fetched != nil {
		fmt.Fprintf(w, "\nfetched: status %d\n", x.Fetched.Status)
		for _, name := range slices.Sorted(maps.Keys(x.Fetched.Header)) {
			row("  "+name, strings.Join(x.Fetched.Header[name], ", "))
		}
	}
}
