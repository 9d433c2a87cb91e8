package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/url"
	"time"

	"github.com/spf13/cobra"

	"klatch/internal/admin"
	"klatch/internal/cli"
	"klatch/internal/clock"
	"klatch/internal/platform/terminal"
)

// sessionFilters maps the flags of klatch session list to query parameters.
var sessionFilters = map[string]string{
	"user": "user", "min-age": "minAge", "max-age": "maxAge", "min-bytes": "minBytes",
}

func newSessionList() *cobra.Command {
	var client cli.Client
	cmd := &cobra.Command{
		Use:   "list",
		Short: "List live sessions by ID, without their attributes",
		Long: `List live sessions by ID, without their attributes.

An ID works with the other session commands, but cannot be used to log in. --user reads only that user's sessions.
The other filters may have to page through all sessions. To see who is logged in, use klatch user list.`,
		Example: "  klatch session list --user ann\n  klatch session list --min-age 24h --min-bytes 10000 -o json",
		Args:    cli.NoArguments,
	}
	user := cmd.Flags().String("user", "", "list only the sessions of the user with exactly this `name`")
	cmd.Flags().Var(new(clock.DurationFlag), "min-age", "list only sessions created at least this `time` ago")
	cmd.Flags().Var(new(clock.DurationFlag), "max-age", "list only sessions created at most this `time` ago")
	cmd.Flags().Int("min-bytes", 0, "list only sessions of at least this `size` in the store")
	list := listing[admin.Session]{name: "sessions"}
	list.addFlags(cmd)
	return client.SessionCommand(cmd, func(ctx context.Context, _ []string) error {
		query := url.Values{}
		for name, parameter := range sessionFilters {
			if flag := cmd.Flags().Lookup(name); flag.Changed {
				query.Set(parameter, flag.Value.String())
			}
		}
		if err := list.read(ctx, &client, query); err != nil {
			return err
		}
		if err := list.print(&client, writeSessions); err != nil {
			return err
		}
		if *user != "" && len(list.items) == 0 {
			suggestUsers(ctx, &client, *user)
		}
		return nil
	})
}

func writeSessions(w io.Writer, sessions []admin.Session) {
	fmt.Fprintln(w, "ID\tUSER\tCREATED\tRENEWED\tEXPIRES\tBYTES\tAPPLICATION")
	for _, s := range sessions {
		expires := "-"
		if !s.Expires.IsZero() {
			expires = s.Expires.Format(time.RFC3339)
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%d\t%s\n", terminal.Escape(s.ID), cmp.Or(terminal.Escape(s.User), "-"),
			s.Created.Format(time.RFC3339), s.LastAccess.Format(time.RFC3339), expires, s.Bytes,
			cmp.Or(terminal.Escape(s.Application), "-"))
	}
}
