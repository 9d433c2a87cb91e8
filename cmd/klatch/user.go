package main

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"klatch/internal/admin"
	"klatch/internal/cli"
	"klatch/internal/platform/terminal"
)

func newUser() *cobra.Command {
	return cli.Parent(&cobra.Command{
		Use:     "user",
		Short:   "List the users who are logged in, or log them out",
		Example: "  klatch user list\n  klatch user logout ann\n  klatch tenant logout default   # all users",
	}, newUserList(), newUserLogout())
}

func newUserList() *cobra.Command {
	var client cli.Client
	cmd := &cobra.Command{
		Use:   "list [PREFIX]",
		Short: "List the users who are logged in",
		Long: `List the users who have a live session, by name. With PREFIX, list only the names that start with it.
Case matters.`,
		Example: "  klatch user list\n  klatch user list ann   # finds ann@shop.example",
		Args:    cli.Arguments(0, 1),
	}
	list := listing[admin.User]{name: "users"}
	list.addFlags(cmd)
	return client.SessionCommand(cmd, func(ctx context.Context, args []string) error {
		if err := list.read(ctx, &client, url.Values{"prefix": args}); err != nil {
			return err
		}
		return list.print(&client, writeUsers)
	})
}

func writeUsers(w io.Writer, users []admin.User) {
	fmt.Fprintln(w, "USER\tSESSIONS\tLOGIN\tRENEWED")
	for _, u := range users {
		fmt.Fprintf(w, "%s\t%d\t%s\t%s\n",
			terminal.Escape(u.Name), u.Sessions, u.LoggedIn.Format(time.RFC3339), u.LastAccess.Format(time.RFC3339))
	}
}

// suggestUsers names a few users whose names start with one that has matched no session. It is best effort, because
// listing needs more of the token and of the store than the command itself.
func suggestUsers(ctx context.Context, c *cli.Client, name string) {
	list := listing[admin.User]{name: "users", limit: 5}
	err := list.readPage(ctx, c, url.Values{"prefix": {name}})
	if err != nil || len(list.items) == 0 || list.items[0].Name == name {
		return
	}
	var names []string
	for _, u := range list.items {
		names = append(names, terminal.Escape(u.Name))
	}
	fmt.Fprintf(c.Notes, "No user named %q is logged in. Did you mean %s? See klatch user list.\n",
		name, strings.Join(names, " or "))
}

func newUserLogout() *cobra.Command {
	var client cli.Client
	return client.SessionCommand(&cobra.Command{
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
		if ended == 0 {
			suggestUsers(ctx, &client, name)
		}
		return client.Printf(fmt.Appendf(nil, `{"ended":%d}`, ended), "sessions ended: %d\n", ended)
	})
}
