package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/spf13/cobra"
)

func newTenant() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "tenant",
		Short: "Manage tenants: sites with their own sessions, settings and limits",
		Long: `Manage tenants: sites with their own sessions, settings and limits.

A new tenant takes effect on all nodes immediately. Its settings override those of the nodes.
docs/reference/settings.md lists the settings that a tenant can override.`,
		Example: `  klatch tenant add shop --host shop.example.com --host '*.shop.example.com' --set session.idle=2h
  klatch tenant set shop --set limits.rate=500 --unset session.idle
  klatch tenant list
  klatch tenant remove shop`,
		Args: noArguments,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(newTenantAdd(), newTenantSet(), newTenantList(), newTenantShow(), newTenantRemove())
	return cmd
}

// tenantResponse is the API's JSON representation of a tenant.
type tenantResponse struct {
	Name     string            `json:"name"`
	Version  string            `json:"version,omitempty"`
	Hosts    []string          `json:"hosts"`
	Settings map[string]string `json:"settings"`
}

func newTenantAdd() *cobra.Command {
	var client nodeClient
	var hosts, settings []string
	cmd := &cobra.Command{
		Use:     "add NAME",
		Short:   "Create a tenant; fails if it exists",
		Example: "  klatch tenant add shop --host shop.example.com --set session.locking=exclusive",
		Args:    arguments(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			wanted := tenantResponse{Hosts: hosts, Settings: map[string]string{}}
			if err := wanted.set(settings); err != nil {
				return err
			}
			return client.putTenant(cmd.Context(), args[0], wanted, "If-None-Match: *")
		},
	}
	cmd.Flags().StringArrayVar(&hosts, "host", nil,
		"`host` of the tenant; *.example.com matches one label; may be repeated")
	cmd.Flags().StringArrayVar(&settings, "set", nil, "setting to override, as `key=value`; may be repeated")
	addClientFlags(cmd, &client)
	return cmd
}

func newTenantSet() *cobra.Command {
	var client nodeClient
	var hosts, settings, unset []string
	cmd := &cobra.Command{
		Use:   "set NAME",
		Short: "Update a tenant's settings or hosts",
		Example: "  klatch tenant set shop --set limits.rate=500 --unset session.idle\n  klatch tenant set shop " +
			"--host shop.example.com --host shop.example.org",
		Args: arguments(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			known, _, err := client.tenant(cmd.Context(), args[0])
			if err != nil {
				return err
			}
			if cmd.Flags().Changed("host") {
				known.Hosts = slices.DeleteFunc(hosts, func(host string) bool { return host == "" })
			}
			for _, key := range unset {
				if _, ok := known.Settings[key]; !ok {
					return usageError{
						fmt.Errorf("--unset %s: %s has no such setting of its own; "+
							"klatch tenant show %s lists what it has", key, args[0], args[0]),
					}
				}
				delete(known.Settings, key)
			}
			if err := known.set(settings); err != nil {
				return err
			}
			condition := `If-Match: "` + known.Version + `"` // fails on a concurrent update
			known.Version = ""
			return client.putTenant(cmd.Context(), args[0], known, condition)
		},
	}
	cmd.Flags().StringArrayVar(&hosts, "host", nil,
		"`host` that replaces the current ones; may be repeated; '' for none")
	cmd.Flags().StringArrayVar(&settings, "set", nil, "`key=value` to set; may be repeated")
	cmd.Flags().StringArrayVar(&unset, "unset", nil, "`key` to reset to the nodes' value; may be repeated")
	addClientFlags(cmd, &client)
	return cmd
}

func newTenantList() *cobra.Command {
	var client nodeClient
	cmd := &cobra.Command{
		Use:     "list",
		Short:   "List all tenants",
		Example: "  klatch tenant list\n  klatch tenant list -o json",
		Args:    noArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			all, err := client.tenants(cmd.Context())
			if err != nil {
				return err
			}
			text, err := json.Marshal(map[string]any{"tenants": all})
			if err != nil {
				return err
			}
			return client.print(text, func(w io.Writer) error {
				fmt.Fprintln(w, "NAME\tHOSTS\tSETTINGS")
				for _, t := range all {
					fmt.Fprintf(w, "%s\t%s\t%s\n", t.Name, orDash(t.Hosts), orDash(t.settings()))
				}
				return nil
			})
		},
	}
	addClientFlags(cmd, &client)
	return cmd
}

func newTenantShow() *cobra.Command {
	var client nodeClient
	cmd := &cobra.Command{
		Use:     "show NAME",
		Short:   "Show one tenant",
		Example: "  klatch tenant show shop",
		Args:    arguments(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			known, text, err := client.tenant(cmd.Context(), args[0])
			if err != nil {
				return err
			}
			return client.printTenant(known, text)
		},
	}
	addClientFlags(cmd, &client)
	return cmd
}

func newTenantRemove() *cobra.Command {
	var client nodeClient
	cmd := &cobra.Command{
		Use:     "remove NAME",
		Short:   "Delete a tenant and all its data",
		Example: "  klatch tenant remove shop",
		Args:    arguments(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if _, err := client.call(cmd.Context(), http.MethodDelete, tenantPath(args[0]), nil); err != nil {
				return err
			}
			return client.print([]byte(`{"removed":true}`), func(w io.Writer) error {
				_, err := fmt.Fprintln(w, "removed")
				return err
			})
		},
	}
	addClientFlags(cmd, &client)
	return cmd
}

func tenantPath(name string) string { return "/v1/tenants/" + url.PathEscape(name) }

// tenant fetches one tenant.
func (c *nodeClient) tenant(ctx context.Context, name string) (known tenantResponse, text []byte, err error) {
	if text, err = c.call(ctx, http.MethodGet, tenantPath(name), nil); err == nil {
		err = c.decode(text, &known)
	}
	return known, text, err
}

// tenants fetches all tenants, following pagination.
func (c *nodeClient) tenants(ctx context.Context) ([]tenantResponse, error) {
	all, after := []tenantResponse{}, ""
	for {
		text, err := c.call(ctx, http.MethodGet, "/v1/tenants?after="+url.QueryEscape(after), nil)
		if err != nil {
			return nil, err
		}
		var page struct {
			Tenants []tenantResponse
			Next    string
		}
		if err := c.decode(text, &page); err != nil {
			return nil, err
		}
		all = append(all, page.Tenants...)
		if after = page.Next; after == "" {
			return all, nil
		}
	}
}

// putTenant creates or updates a tenant and prints the result. condition is a precondition header such as If-Match.
func (c *nodeClient) putTenant(ctx context.Context, name string, wanted tenantResponse, condition string) error {
	body := map[string]any{"hosts": wanted.Hosts, "settings": wanted.Settings}
	text, err := c.call(ctx, http.MethodPut, tenantPath(name), body, condition)
	if err != nil {
		return err
	}
	var made tenantResponse
	if err := c.decode(text, &made); err != nil {
		return err
	}
	return c.printTenant(made, text)
}

func (c *nodeClient) printTenant(t tenantResponse, text []byte) error {
	return c.print(text, func(w io.Writer) error {
		fmt.Fprintf(w, "name\t%s\nversion\t%s\nhosts\t%s\n", t.Name, t.Version, orDash(t.Hosts))
		for _, setting := range t.settings() {
			key, value, _ := strings.Cut(setting, "=")
			fmt.Fprintf(w, "%s\t%s\n", key, value)
		}
		return nil
	})
}

// set applies settings given as key=value.
func (t *tenantResponse) set(settings []string) error {
	for _, setting := range settings {
		key, value, ok := strings.Cut(setting, "=")
		if !ok {
			return usageError{fmt.Errorf("--set %q: use key=value, such as session.idle=2h", setting)}
		}
		t.Settings[key] = value
	}
	return nil
}

func (t *tenantResponse) settings() (list []string) {
	for _, key := range slices.Sorted(maps.Keys(t.Settings)) {
		list = append(list, key+"="+t.Settings[key])
	}
	return list
}

func orDash(list []string) string {
	if len(list) == 0 {
		return "-"
	}
	return strings.Join(list, " ")
}
