package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"net/url"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"klatch/internal/admin"
	"klatch/internal/cli"
	"klatch/internal/clock"
	"klatch/internal/platform/terminal"
	"klatch/internal/sessiondb/rules"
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

An ID works with the other session commands, but cannot be used to log in. --user reads only that user's sessions, and
needs --application if several applications have such a user. The other filters may have to page through all sessions.
To see who is logged in, use klatch user list.`,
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
		if *user != "" && !cmd.Flags().Changed("application") {
			if err := checkOneApplication(ctx, &client, *user); err != nil {
				return err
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

// checkOneApplication fails if several applications have a user of this name. Those may be different people, and an
// export of one person's data must not have the sessions of another.
func checkOneApplication(ctx context.Context, client *cli.Client, user string) error {
	var found struct{ Sessions []admin.Session }
	if _, err := client.Get(ctx, "/v1/users/"+url.PathEscape(user)+"/sessions", &found); err != nil {
		return err
	}
	applications := map[string]bool{}
	for _, s := range found.Sessions {
		applications[cmp.Or(s.Application, rules.Default().Name())] = true
	}
	if len(applications) < 2 {
		return nil
	}
	return cli.Usagef("the applications %q each have a user %q, who may be different people; "+
		"choose one with --application", slices.Sorted(maps.Keys(applications)), user)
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
