package main

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"klatch/internal/server/readable"
	"klatch/internal/session"
	"klatch/internal/sys/terminal"
)

// idsLast moves session IDs that start with a hyphen, one in 64, after "--" so that they are not parsed as flags.
func idsLast(args []string) []string {
	var ids []string
	others := slices.DeleteFunc(slices.Clone(args), func(arg string) bool {
		isID := strings.HasPrefix(arg, "-") && session.ValidID(arg)
		if isID {
			ids = append(ids, arg)
		}
		return isID
	})
	if len(ids) == 0 || args[0] != "session" || slices.Contains(args, "--") {
		return args
	}
	return append(append(others, "--"), ids...)
}

// sessionID converts a cookie value to its session ID, to keep the secret out of URLs. Other arguments are returned
// unchanged.
func sessionID(arg string) string {
	if token, ok := session.ParseToken(arg[strings.Index(arg, "=")+1:]); ok && strings.Contains(arg, "~") {
		return token.Secret.ID()
	}
	return arg
}

func newSession() *cobra.Command {
	return parent(&cobra.Command{
		Use:     "session",
		Short:   "Inspect, watch or destroy sessions",
		Example: "  klatch session get Zk3J…\n  klatch session watch --user ann\n  klatch session delete Zk3J…",
	}, newSessionGet(), newSessionWatch(), newSessionDelete())
}

// sessionCommand is like command, and adds the --tenant flag.
func (c *nodeClient) sessionCommand(cmd *cobra.Command, run action) *cobra.Command {
	cmd.Flags().StringVar(&c.tenantName, "tenant", "", "`name` of the tenant (default: the default tenant)")
	return c.command(cmd, run)
}

func sessionPath(arg string) string { return "/v1/sessions/" + url.PathEscape(sessionID(arg)) }

// session reads a session from the store, without extending it. arg is its ID or its cookie.
func (c *nodeClient) session(ctx context.Context, arg string) ([]byte, error) {
	return c.get(ctx, sessionPath(arg)+"?consistency=latest&passive=true", nil)
}

func newSessionGet() *cobra.Command {
	var client nodeClient
	return client.sessionCommand(&cobra.Command{
		Use:     "get ID",
		Short:   "Read a session from the store without extending it",
		Example: "  klatch session get Zk3J…",
		Args:    arguments(1, 1),
	}, func(ctx context.Context, args []string) error {
		text, err := client.session(ctx, args[0])
		if err != nil {
			return err
		}
		return client.print(text, func(w io.Writer) {
			for line := range strings.SplitSeq(string(readable.Indent(bytes.TrimSpace(text))), "\n") {
				fmt.Fprintln(w, terminal.Escape(line))
			}
		})
	})
}

func newSessionDelete() *cobra.Command {
	var client nodeClient
	return client.sessionCommand(&cobra.Command{
		Use:     "delete ID",
		Short:   "Destroy a session on all nodes; succeeds if it does not exist",
		Example: "  klatch session delete Zk3J…",
		Args:    arguments(1, 1),
	}, func(ctx context.Context, args []string) error {
		if _, err := client.call(ctx, http.MethodDelete, sessionPath(args[0]), nil, nil); err != nil {
			return err
		}
		return client.printf([]byte(`{"deleted":true}`), "deleted\n")
	})
}
