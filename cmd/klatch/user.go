package main

import (
	"github.com/spf13/cobra"

	"klatch/internal/admin"
	"klatch/internal/cli"
)

func newUser() *cobra.Command {
	return cli.Parent(&cobra.Command{
		Use:     "user",
		Short:   "List the users who have logged in",
		Example: "  klatch user list --prefix an",
	}, newUserList())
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
