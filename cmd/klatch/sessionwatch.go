package main

import (
	"bufio"
	"context"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"klatch/internal/cli"
	"klatch/internal/terminal"
)

func newSessionWatch() *cobra.Command {
	var client cli.Client
	var user string
	cmd := &cobra.Command{
		Use:   "watch [ID]",
		Short: "Stream session events",
		Long: `Print a line whenever a session is created, updated or destroyed on any node, until interrupted.
Watch one session, one user's sessions, or all. Each line has the session ID and the user; klatch session get shows
attributes.`,
		Example: "  klatch session watch\n  klatch session watch --user ann\n  klatch session watch Zk3J… -o json",
		Args:    cli.Arguments(0, 1),
	}
	cmd.Flags().StringVar(&user, "user", "", "watch only the sessions of the user with this `name`")
	return client.TenantCommand(cmd, func(ctx context.Context, args []string) error {
		topic := "tenant"
		switch {
		case len(args) == 1 && user != "":
			return cli.Usagef("name a session or --user, not both")
		case len(args) == 1:
			// Fail early: with a mistyped ID, the command would wait forever.
			id, _, err := getSession(ctx, &client, args[0])
			if err != nil {
				return err
			}
			topic = "session:" + id
		case user != "":
			topic = "user:" + user
		}
		return watch(ctx, &client, topic)
	})
}

// sessionEvent is one line of klatch session watch output.
type sessionEvent struct {
	Time    time.Time `json:"time"` // when the event arrived
	Event   string    `json:"event"`
	Session string    `json:"session,omitempty"`
	User    string    `json:"user,omitempty"`
	Version string    `json:"version,omitempty"`
}

// watch prints a topic's session events until ctx is done.
func watch(ctx context.Context, c *cli.Client, topic string) error {
	stream, err := c.Open(ctx, http.MethodGet, "/v1/events?topic="+url.QueryEscape(topic), nil)
	if err != nil {
		return err
	}
	defer stream.Close()
	fmt.Fprintln(c.Notes, "watching; press Ctrl-C to stop")
	lines := bufio.NewScanner(stream)
	lines.Buffer(nil, cli.MaxResponse)
	var e sessionEvent
	for lines.Scan() && ctx.Err() == nil {
		switch field, value, _ := strings.Cut(lines.Text(), ": "); field {
		case "event":
			e = sessionEvent{Time: time.Now(), Event: value}
		case "data":
			if err := c.Decode([]byte(value), &e); err != nil {
				return err
			}
			if err := printEvent(&c.Printer, e); err != nil {
				return err
			}
		}
	}
	if ctx.Err() != nil {
		return nil
	}
	return fmt.Errorf("%s sends no more events: the node has stopped, the token or the tenant was removed, "+
		"or the output was too slow", c.Base)
}

func printEvent(p *cli.Printer, e sessionEvent) error {
	what := strings.TrimSpace(e.Session + "  " + e.User)
	switch {
	case e.Event == "reset":
		what = "some events may be missing here"
	case e.Session == "": // a document or URL event
		return nil
	}
	styles := map[string]terminal.Style{
		"created": terminal.Green, "destroyed": terminal.Red, "expired": terminal.Faint, "reset": terminal.Yellow,
	}
	return p.PrintLine(e, terminal.Line{
		Style: styles[e.Event], Text: fmt.Sprintf("%s  %-9s  %s", e.Time.Format("15:04:05.000"), e.Event, what),
	})
}
