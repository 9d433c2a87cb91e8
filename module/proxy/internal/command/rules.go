// Package command implements klatch cache.
package command

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"go.yaml.in/yaml/v3"

	"klatch/internal/cli"
	"klatch/module/proxy/internal/inspect"
	"klatch/proto"
)

// New returns the command klatch cache.
func New() *cobra.Command {
	return cli.Parent(&cobra.Command{
		Use:     "cache",
		Short:   "Inspect the HTTP cache and manage its rules",
		Example: "  klatch cache rules get",
	}, newRules())
}

func newRules() *cobra.Command {
	get := rulesCommand(&cobra.Command{
		Use:     "get",
		Short:   "Print the rules in force as YAML, and where they come from",
		Example: "  klatch cache rules get > rules.yaml\n  klatch cache rules get --tenant shop",
		Args:    cli.NoArguments,
	}, http.MethodGet)
	set := rulesCommand(&cobra.Command{
		Use:     "set FILE",
		Short:   "Replace the rules on all nodes with those in a YAML file; - is standard input",
		Example: "  klatch cache rules set rules.yaml",
		Args:    cli.Arguments(1, 1),
	}, http.MethodPut)
	reset := rulesCommand(&cobra.Command{
		Use:     "reset",
		Short:   "Return to the rules in the nodes' configuration files",
		Example: "  klatch cache rules reset --tenant shop",
		Args:    cli.NoArguments,
	}, http.MethodDelete)
	return cli.Parent(&cobra.Command{
		Use:   "rules",
		Short: "Show or change a tenant's cache rules on all nodes",
		Long: `Show or change a tenant's cache rules on all nodes.

Rules set here are kept in the store. They replace those in the configuration file until they are reset.
docs/reference/rules.md describes the format.`,
		Example: "  klatch cache rules get > rules.yaml\n  klatch cache rules set rules.yaml",
	}, get, set, reset)
}

// rulesCommand makes cmd send a request for a tenant's rules. An argument names the file with the request body.
func rulesCommand(cmd *cobra.Command, method string) *cobra.Command {
	var client cli.Client
	name := cmd.Flags().String("tenant", proto.DefaultTenant, "`name` of the tenant")
	return client.Command(cmd, func(ctx context.Context, args []string) (err error) {
		var body any
		switch {
		case len(args) == 0:
		case args[0] == "-":
			body, err = io.ReadAll(cmd.InOrStdin())
		default:
			body, err = os.ReadFile(args[0])
		}
		if err != nil {
			return err
		}
		var result rulesResponse
		text, err := client.Call(ctx, method, "/v1/tenants/"+url.PathEscape(*name)+"/rules", body, &result)
		if err != nil {
			return err
		}
		summary := result.summary()
		if method != http.MethodGet {
			return client.Printf(text, "%s\n", strings.Join(summary, "\n"))
		}
		list, err := toYAML(result.List)
		if err != nil {
			return err
		}
		return client.Printf(text, "# %s\n%s", strings.Join(summary, "\n# "), list)
	})
}

// rulesResponse is the API's JSON representation of a tenant's rules.
type rulesResponse struct {
	Tenant string
	inspect.Rules
	List        json.RawMessage `json:"rules"`
	Nodes       map[string]inspect.Rules
	Unconfirmed []string
}

// summary returns lines that show which rules are in force on which nodes.
func (r rulesResponse) summary() (lines []string) {
	var agree []string
	for _, node := range slices.Sorted(maps.Keys(r.Nodes)) {
		if rules := r.Nodes[node]; rules.Source == r.Source && rules.Digest == r.Digest {
			agree = append(agree, node)
		} else {
			lines = append(lines, fmt.Sprintf("%s DIFFERS: %s (%s)", node, rules.Source.Describe(), rules.Digest))
		}
	}
	lines = slices.Insert(lines, 0,
		fmt.Sprintf("tenant %s: %s (%s), on %s", r.Tenant, r.Source.Describe(), r.Digest, strings.Join(agree, ", ")))
	if r.OverridesFile {
		lines = append(lines, "they override the rules in the configuration file; klatch cache rules reset undoes that")
	}
	if len(r.Unconfirmed) > 0 {
		lines = append(lines, "no reply from "+strings.Join(r.Unconfirmed, ", "))
	}
	return lines
}

// toYAML converts JSON to block-style YAML, keeping the order of keys.
func toYAML(text []byte) ([]byte, error) {
	var document yaml.Node
	if err := yaml.Unmarshal(text, &document); err != nil {
		return nil, err
	}
	for nodes := []*yaml.Node{&document}; len(nodes) > 0; nodes = append(nodes[1:], nodes[0].Content...) {
		n := nodes[0]
		n.Style = 0
		if n.Kind == yaml.SequenceNode && len(n.Content) > 0 && n.Content[0].Kind == yaml.ScalarNode {
			n.Style = yaml.FlowStyle
		}
	}
	return yaml.Marshal(&document)
}
