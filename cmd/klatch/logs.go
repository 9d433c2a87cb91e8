package main

import (
	"context"
	"fmt"
	"net/url"
	"strings"

	"github.com/spf13/cobra"
	"go.uber.org/zap/zapcore"

	"klatch/internal/membership/logtail"
	"klatch/internal/sys/clock"
	"klatch/internal/sys/terminal"
)

func newLogs() *cobra.Command {
	var client nodeClient
	var follow bool
	var last uint
	cmd := &cobra.Command{
		Use:   "logs",
		Short: "Show recent log lines from all nodes",
		Long: `Show recent log lines from all nodes, sorted by time. Each node keeps about 1,000 lines in memory. To
find out why a node has exited, read the log on its machine. Requires the admin scope.`,
		Example: `  klatch logs
  klatch logs --follow
  klatch logs -n 1000 -o json | jq 'select(.level != "info")'`,
		Args: noArguments,
	}
	cmd.Flags().BoolVarP(&follow, "follow", "f", false, "stream new lines until interrupted")
	cmd.Flags().UintVarP(&last, "lines", "n", 100, "`number` of recent lines to show")
	return client.command(cmd, func(ctx context.Context, _ []string) error {
		page, err := client.logs(ctx, nil)
		if err != nil {
			return err
		}
		if all := uint(len(page.Lines)); all > last {
			page.Lines = page.Lines[all-last:]
		}
		out := logPrinter{printer: client.printer}
		if err := out.printPage(page); err != nil || !follow {
			return err
		}
		return client.followLogs(ctx, page.Next, &out)
	})
}

func (c *nodeClient) logs(ctx context.Context, after logtail.Positions) (page logtail.Page, err error) {
	query := url.Values{}
	for node, position := range after {
		query.Add("after", fmt.Sprintf("%d@%s", position, node))
	}
	path := url.URL{Path: "/v1/logs", RawQuery: query.Encode()}
	_, err = c.get(ctx, path.String(), &page)
	return page, err
}

// followLogs prints new lines until ctx is done. It keeps polling across restarts of the node.
func (c *nodeClient) followLogs(ctx context.Context, after logtail.Positions, out *logPrinter) error {
	for clock.Sleep(ctx, pollEvery) == nil {
		page, err := c.logs(ctx, after)
		if err != nil {
			if ctx.Err() == nil {
				out.warn("trying again: " + err.Error())
			}
			continue
		}
		if err := out.printPage(page); err != nil {
			return err
		}
		after = page.Next
	}
	return nil
}

// logPrinter prints log lines and warns about gaps.
type logPrinter struct {
	printer
	warning string // the last warning, to suppress repeats
}

func (p *logPrinter) warn(warning string) {
	if warning != "" && warning != p.warning {
		// Nowhere to report a failure.
		_ = terminal.New(p.notes).Print(terminal.Line{Style: terminal.Yellow, Text: "klatch: " + warning})
	}
	p.warning = warning
}

func (p *logPrinter) printPage(page logtail.Page) error {
	names := 0
	for node := range page.Next {
		names = max(names, len(node))
	}
	for _, l := range page.Lines {
		if err := p.printLine(l, logLine(l, names)); err != nil {
			return err
		}
	}
	var missing []string
	if len(page.Silent) > 0 {
		missing = append(missing, "no response from "+strings.Join(page.Silent, ", "))
	}
	if page.Lost > 0 {
		missing = append(missing, fmt.Sprintf("the nodes dropped %d lines before they were read", page.Lost))
	}
	p.warn(strings.Join(missing, "; "))
	return nil
}

// logLine formats l. names is the width of the node column.
func logLine(l logtail.Line, names int) terminal.Line {
	style := terminal.Plain
	switch {
	case l.Level >= zapcore.ErrorLevel:
		style = terminal.Red
	case l.Level == zapcore.WarnLevel:
		style = terminal.Yellow
	case l.Level == zapcore.DebugLevel:
		style = terminal.Faint
	}
	if l.Logger != "" {
		l.Message = l.Logger + ": " + l.Message
	}
	text := fmt.Sprintf("%s %-*s %-5s %s %s",
		l.Time.Local().Format("2006-01-02 15:04:05.000"), names, l.Node, l.Level, l.Message, l.Fields)
	return terminal.Line{Style: style, Text: strings.TrimSpace(text)}
}
