package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"time"

	"github.com/spf13/cobra"

	"klatch/internal/server/console"
	"klatch/internal/sys/clock"
	"klatch/internal/sys/terminal"
)

const (
	// pollEvery is the polling interval of klatch top and klatch logs --follow.
	pollEvery = 500 * time.Millisecond
	// topTimeout bounds how long klatch top shows stale data while its node is unresponsive.
	topTimeout = 3 * time.Second
)

func newTop() *cobra.Command {
	var client nodeClient
	cmd := &cobra.Command{
		Use:   "top",
		Short: "Show live cluster health and per-node load",
		Long: `Show the console's overview in the terminal: problems, the last 15 minutes, and each node. Press q to
quit. Figures cover five seconds; "99 %" is the 99th percentile latency. With -o json, or if the output is not a
terminal, the command prints once and exits.`,
		Example: "  klatch top\n  klatch top --admin http://127.0.0.1:8003  # of klatch demo\n  klatch top -o json",
		Args:    noArguments,
	}
	cmd.AddCommand(newTopKeys())
	return client.command(cmd, func(ctx context.Context, _ []string) error {
		var summary console.Summary
		text, err := client.get(ctx, "/v1/overview", &summary)
		out := terminal.New(client.out)
		switch {
		case err != nil:
			return err
		case client.form == "json":
			return client.print(text, nil)
		case out.IsScreen():
			return client.top(ctx, out)
		}
		width, _ := out.Size()
		return out.Print(summary.Top(width, math.MaxInt)...)
	})
}

// top redraws the overview until the user quits.
func (c *nodeClient) top(ctx context.Context, out terminal.Output) error {
	ctx, quit := context.WithCancel(ctx)
	defer quit()
	defer out.FullScreen(os.Stdin, quit)()
	for {
		request, cancel := context.WithTimeout(ctx, topTimeout)
		var summary console.Summary
		_, err := c.get(request, "/v1/overview", &summary)
		if errors.Is(request.Err(), context.DeadlineExceeded) {
			err = fmt.Errorf("%s did not respond within %s", c.base, topTimeout)
		}
		cancel()
		if ctx.Err() != nil {
			return nil
		}
		width, height := out.Size()
		lines := summary.Top(width, height-1)
		if err != nil { // stale data would suggest a healthy cluster
			lines = terminal.Wrap(terminal.Red, "Trying again: "+err.Error(), width)
		}
		screen := make([]terminal.Line, height)
		copy(screen, lines)
		screen[height-1] = terminal.Line{
			Style: terminal.Faint, Text: time.Now().Format(time.TimeOnly) + "  " + c.base + "  q quits",
		}
		if err := out.Draw(screen); err != nil || clock.Sleep(ctx, pollEvery) != nil {
			return err
		}
	}
}
