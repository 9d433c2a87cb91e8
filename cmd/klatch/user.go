package main

import (
	"time"

	"github.com/spf13/cobra"
)

func newUser() *cobra.Command {
	return parent(&cobra.Command{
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
	type item struct {
		Name      string
		Sessions  int
		LastLogin time.Time
	}
	return listing[item]{
		path: "/v1/users", field: "users", filters: map[string]string{"prefix": "prefix"},
		columns: []string{"NAME", "SESSIONS", "LAST LOGIN"},
		row:     func(u item) []any { return []any{u.Name, u.Sessions, u.LastLogin} },
	}.command(cmd)
}
