package main

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"klatch/internal/session"
	"klatch/internal/terminal"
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

func newSession() *cobra.Command {
	return parent(&cobra.Command{
		Use:   "session",
		Short: "List, inspect, watch or destroy sessions",
		Example: `  klatch session list --user ann
  klatch session get Zk3J…
  klatch session watch --user ann
  klatch session delete Zk3J…`,
	}, newSessionList(), newSessionGet(), newSessionWatch(), newSessionDelete())
}

// session reads a session from the store, without extending it. arg is its ID, its cookie or the cookie's secret. A
// secret looks like an ID, and is tried first to keep it out of URLs. id is empty only if arg is malformed.
func (c *nodeClient) session(ctx context.Context, arg string) (id string, text []byte, err error) {
	value := arg[strings.Index(arg, "=")+1:]
	ids := []string{session.Secret(value).ID(), value}
	if token, ok := session.ParseToken(value); !ok {
		return "", nil, usagef("use a cookie value, or a whole session ID as klatch session list prints it")
	} else if !session.ValidID(value) {
		ids = []string{token.Secret.ID()}
	}
	for _, id = range ids {
		text, err = c.get(ctx, "/v1/sessions/"+id+"?consistency=latest&passive=true", nil)
		if !isProblem(err, "session-gone") {
			break
		}
	}
	return id, text, err
}

func newSessionList() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "list",
		Short: "List live sessions by ID, without their attributes",
		Long: `List live sessions by ID, without their attributes.

An ID works with the other session commands, but cannot be used to log in. --user reads only that user's sessions.
The other filters may have to page through all sessions.`,
		Example: "  klatch session list --user ann\n  klatch session list --min-age 24h --min-bytes 10000 -o json",
	}
	cmd.Flags().String("user", "", "list only the sessions of the user with this `name`")
	cmd.Flags().Duration("min-age", 0, "list only sessions created at least this `time` ago")
	cmd.Flags().Duration("max-age", 0, "list only sessions created at most this `time` ago")
	cmd.Flags().Int("min-bytes", 0, "list only sessions of at least this `size` in the store")
	type item struct {
		ID, User                     string
		Created, LastAccess, Expires time.Time
		Bytes                        int
	}
	return listing[item]{
		path: "/v1/sessions", field: "sessions",
		filters: map[string]string{"user": "user", "min-age": "minAge", "max-age": "maxAge", "min-bytes": "minBytes"},
		columns: []string{"ID", "USER", "CREATED", "LAST ACCESS", "EXPIRES", "BYTES"},
		row:     func(s item) []any { return []any{s.ID, s.User, s.Created, s.LastAccess, s.Expires, s.Bytes} },
	}.command(cmd)
}

func newSessionGet() *cobra.Command {
	var client nodeClient
	return client.tenantCommand(&cobra.Command{
		Use:     "get ID",
		Short:   "Read a session from the store without extending it",
		Example: "  klatch session get Zk3J…",
		Args:    arguments(1, 1),
	}, func(ctx context.Context, args []string) error {
		_, text, err := client.session(ctx, args[0])
		if err != nil {
			return err
		}
		return client.print(text, func(w io.Writer) {
			for line := range strings.SplitSeq(string(indentJSON(bytes.TrimSpace(text))), "\n") {
				fmt.Fprintln(w, terminal.Escape(line))
			}
		})
	})
}

func newSessionDelete() *cobra.Command {
	var client nodeClient
	return client.tenantCommand(&cobra.Command{
		Use:     "delete ID",
		Short:   "Destroy a session on all nodes; succeeds if it does not exist",
		Example: "  klatch session delete Zk3J…",
		Args:    arguments(1, 1),
	}, func(ctx context.Context, args []string) error {
		id, _, err := client.session(ctx, args[0])
		gone := isProblem(err, "session-gone")
		if err != nil && !gone && !isProblem(err, "session-corrupt") {
			return err
		}
		// Even if it is gone: an earlier attempt may have failed before its delete was durable.
		if _, err := client.call(ctx, http.MethodDelete, "/v1/sessions/"+id, nil, nil); err != nil {
			return err
		}
		if gone {
			return client.printf([]byte(`{"deleted":false}`), "this tenant has no such session; nothing to do\n")
		}
		return client.printf([]byte(`{"deleted":true}`), "deleted\n")
	})
}
