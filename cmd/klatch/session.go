package main

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"klatch/internal/cli"
	"klatch/internal/platform/terminal"
	"klatch/internal/sessiondb"
	"klatch/internal/sessiondb/rules"
)

// idsLast moves session IDs that start with a hyphen, one in 64, after "--" so that they are not parsed as flags.
func idsLast(args []string) []string {
	var ids []string
	others := slices.DeleteFunc(slices.Clone(args), func(arg string) bool {
		_, short := rules.ParseShortID(arg)
		isID := strings.HasPrefix(arg, "-") && (rules.ValidID(arg) || short && !strings.HasPrefix(arg, "--"))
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
	return cli.Parent(&cobra.Command{
		Use:   "session",
		Short: "List, inspect or destroy sessions, or find their conflicts",
		Example: `  klatch session list --user ann
  klatch session get Zk3J…
  klatch session delete Zk3J…`,
	}, newSessionList(), newSessionGet(), newSessionDelete(), newSessionConflicts())
}

// sessionIDs returns the IDs that arg may stand for. arg is a session's ID, which may be shortened as in the console,
// its cookie or the cookie's secret. A secret looks like an ID, and is tried first to keep it out of URLs.
func sessionIDs(ctx context.Context, c *cli.Client, arg string) ([]string, error) {
	if prefix, ok := rules.ParseShortID(arg); ok {
		var found struct{ Sessions []struct{ ID string } }
		if _, err := c.Get(ctx, "/v1/sessions?prefix="+prefix, &found); err != nil {
			return nil, err
		}
		if len(found.Sessions) == 0 {
			return nil, fmt.Errorf("this tenant has no live session whose ID starts with %s", prefix)
		}
		return []string{found.Sessions[0].ID}, nil
	}
	value := sessiondb.PastedValue(arg)
	token, ok := sessiondb.ParseToken(value)
	switch {
	case !ok:
		return nil, cli.Usagef("use a cookie value, or a session ID as klatch session list or the console shows it")
	case rules.ValidID(value):
		return []string{token.Secret.ID(), value}, nil
	}
	return []string{token.Secret.ID()}, nil
}

// getSession reads the first of the sessions that exists from the store, without extending it.
func getSession(ctx context.Context, c *cli.Client, ids []string) (id string, text []byte, err error) {
	for _, id = range ids {
		text, err = c.Get(ctx, "/v1/sessions/"+id+"?consistency=latest&passive=true", nil)
		if !cli.IsProblem(err, "session-gone") {
			break
		}
	}
	return id, text, err
}

func newSessionGet() *cobra.Command {
	var client cli.Client
	return client.SessionCommand(&cobra.Command{
		Use:     "get ID",
		Short:   "Read a session from the store without extending it",
		Example: "  klatch session get Zk3J…",
		Args:    cli.Arguments(1, 1),
	}, func(ctx context.Context, args []string) error {
		ids, err := sessionIDs(ctx, &client, args[0])
		if err != nil {
			return err
		}
		_, text, err := getSession(ctx, &client, ids)
		if err != nil {
			return err
		}
		return client.Print(text, func(w io.Writer) {
			for line := range strings.SplitSeq(string(indentJSON(bytes.TrimSpace(text))), "\n") {
				fmt.Fprintln(w, terminal.Escape(line))
			}
		})
	})
}

func newSessionDelete() *cobra.Command {
	var client cli.Client
	return client.SessionCommand(&cobra.Command{
		Use:     "delete ID",
		Short:   "Destroy a session on all nodes; succeeds if it does not exist",
		Example: "  klatch session delete Zk3J…",
		Args:    cli.Arguments(1, 1),
	}, func(ctx context.Context, args []string) error {
		ids, err := sessionIDs(ctx, &client, args[0])
		if err != nil {
			return err
		}
		id, _, err := getSession(ctx, &client, ids)
		gone := cli.IsProblem(err, "session-gone")
		refused := cli.IsProblem(err, "too-many-requests") || cli.IsProblem(err, "overloaded") // deletes still pass
		if err != nil && !gone && !refused && !cli.IsProblem(err, "session-corrupt") {
			return err
		}
		if !refused {
			ids = []string{id}
		}
		// Even if it is gone: an earlier attempt may have failed before its delete was durable.
		for _, id := range ids {
			if _, err := client.Call(ctx, http.MethodDelete, "/v1/sessions/"+id, nil, nil); err != nil {
				return err
			}
		}
		if refused {
			return client.Printf([]byte(`{"deleted":null}`), "deleted, if it existed; the node is too busy to tell\n")
		}
		if gone {
			return client.Printf([]byte(`{"deleted":false}`), "this tenant has no such session; nothing to do\n")
		}
		return client.Printf([]byte(`{"deleted":true}`), "deleted\n")
	})
}
