package main

import (
	"context"
	"fmt"
	"net/http"
	"net/url"

	"github.com/spf13/cobra"

	"klatch/internal/admin"
	"klatch/internal/cli"
)

func newUser() *cobra.Command {
	return cli.Parent(&cobra.Command{
		Use:     "user",
		Short:   "List users or log them out",
		Example: "  klatch user list --prefix an\n  klatch user logout ann",
	}, newUserList(), newUserLogout())
}

func newUserList() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "list",
		Short: "List users by name, with the number of their sessions",
		Long: `List users by name, with the number of their sessions.

The number may include expired sessions. klatch session list --user shows the live ones.`,
		Example: "  klatch user list\n  klatch user list --prefix an -o json",
	}
	cmd.Flags().String("prefix", "", "list only names that start with this `text`")
	return cli.Listing[admin.User]{
		Path: "/v1/users", Field: "users", Filters: map[string]string{"prefix": "prefix"},
		Columns: []string{"NAME", "SESSIONS", "LAST LOGIN"},
		Row:     func(u admin.User) []any { return []any{u.Name, u.Sessions, u.LastLogin} },
	}.Command(cmd)
}

func newUserLogout() *cobra.Command {
	var client cli.Client
	return client.TenantCommand(&cobra.Command{
		Use:     "logout NAME",
		Short:   "End all of a user's sessions; succeeds if there are none",
		Example: "  klatch user logout ann",
		Args:    cli.Arguments(1, 1),
	}, func(ctx context.Context, args []string) error {
		name := args[0]
		if name == "" {
			return cli.Usagef("the name is empty; use one that klatch user list prints")
		}
		path := "/v1/users/" + url.PathEscape(name) + "/sessions"
		var before struct{ Sessions []struct{} } // counted, so that a misspelled name is noticed
		_, listErr := client.Get(ctx, path, &before)
		if _, err := client.Call(ctx, http.MethodDelete, path, nil, nil); err != nil {
			return err
		}
		if listErr != nil {
			return fmt.Errorf("the sessions have ended, but counting them failed: %w", listErr)
		}
		ended := len(before.Sessions)
		return client.Printf(fmt.Appendf(nil, `{"ended":%d}`, ended), "sessions ended: %d\n", ended)
	})
}
