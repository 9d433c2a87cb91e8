package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/url"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"klatch/internal/admin"
	"klatch/internal/cli"
	"klatch/internal/clock"
	"klatch/internal/platform/terminal"
	"klatch/internal/record/pager"
)

// sessionFilters maps the flags of klatch session list to query parameters.
var sessionFilters = map[string]string{
	"user": "user", "min-age": "minAge", "max-age": "maxAge", "min-bytes": "minBytes", "cursor": "cursor",
}

func newSessionList() *cobra.Command {
	var client cli.Client
	cmd := &cobra.Command{
		Use:   "list",
		Short: "List live sessions by ID, without their attributes",
		Long: `List live sessions by ID, without their attributes.

An ID works with the other session commands, but cannot be used to log in. --user reads only that user's sessions.
The other filters may have to page through all sessions.`,
		Example: "  klatch session list --user ann\n  klatch session list --min-age 24h --min-bytes 10000 -o json",
		Args:    cli.NoArguments,
	}
	cmd.Flags().String("user", "", "list only the sessions of the user with this `name`")
	cmd.Flags().Var(new(clock.DurationFlag), "min-age", "list only sessions created at least this `time` ago")
	cmd.Flags().Var(new(clock.DurationFlag), "max-age", "list only sessions created at most this `time` ago")
	cmd.Flags().Int("min-bytes", 0, "list only sessions of at least this `size` in the store")
	cmd.Flags().String("cursor", "", "continue an earlier listing at its `cursor`")
	limit := cmd.Flags().Int("limit", 100, "maximum `number` of results")
	return client.TenantCommand(cmd, func(ctx context.Context, _ []string) error {
		if *limit < 1 {
			return cli.Usagef("--limit %d: use 1 or more", *limit)
		}
		query := url.Values{}
		for name, parameter := range sessionFilters {
			if flag := cmd.Flags().Lookup(name); flag.Changed {
				query.Set(parameter, flag.Value.String())
			}
		}
		list, err := listSessions(ctx, &client, query, *limit)
		if err != nil {
			return err
		}
		if err := client.Print(list, list.table); err != nil || list.Next == "" {
			return err
		}
		_, err = fmt.Fprintln(client.Notes,
			"There may be more: raise --limit, or continue with --cursor", terminal.Escape(list.Next))
		return err
	})
}

// sessionList is the response body of GET /v1/sessions.
type sessionList struct {
	Sessions []admin.Session `json:"sessions"`
	Next     string          `json:"next,omitempty"`
}

// listSessions reads pages until it has limit sessions or the listing ends.
func listSessions(ctx context.Context, c *cli.Client, query url.Values, limit int) (sessionList, error) {
	sessions := []admin.Session{}
	for {
		query.Set("limit", strconv.Itoa(min(limit-len(sessions), pager.MaxLimit)))
		var page sessionList
		if _, err := c.Get(ctx, "/v1/sessions?"+query.Encode(), &page); err != nil {
			return sessionList{}, err
		}
		sessions = append(sessions, page.Sessions...)
		if page.Next == "" || len(sessions) >= limit {
			return sessionList{sessions, page.Next}, nil
		}
		query.Set("cursor", page.Next)
	}
}

func (l sessionList) table(w io.Writer) {
	fmt.Fprintln(w, "ID\tUSER\tCREATED\tRENEWED\tEXPIRES\tBYTES")
	for _, s := range l.Sessions {
		expires := "-"
		if !s.Expires.IsZero() {
			expires = s.Expires.Format(time.RFC3339)
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%d\n", terminal.Escape(s.ID), cmp.Or(terminal.Escape(s.User), "-"),
			s.Created.Format(time.RFC3339), s.LastAccess.Format(time.RFC3339), expires, s.Bytes)
	}
}
