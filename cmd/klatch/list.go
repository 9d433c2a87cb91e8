package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/url"
	"strconv"

	"github.com/spf13/cobra"

	"klatch/internal/cli"
	"klatch/internal/platform/terminal"
	"klatch/internal/record/pager"
)

// listing pages through GET /v1/NAME, whose responses have their items in the field NAME.
type listing[T any] struct {
	name   string
	limit  int
	cursor string // of the next page

	items []T
}

// addFlags adds --limit and --cursor to cmd.
func (l *listing[T]) addFlags(cmd *cobra.Command) {
	cmd.Flags().StringVar(&l.cursor, "cursor", "", "continue an earlier listing at its `cursor`")
	cmd.Flags().IntVar(&l.limit, "limit", 100, "maximum `number` of results")
}

// read reads pages until it has reached the limit or the listing ends.
func (l *listing[T]) read(ctx context.Context, c *cli.Client, filters url.Values) error {
	if l.limit < 1 {
		return cli.Usagef("--limit %d: use 1 or more", l.limit)
	}
	l.items = []T{}
	for {
		if err := l.readPage(ctx, c, filters); err != nil || l.cursor == "" || len(l.items) >= l.limit {
			return err
		}
	}
}

// readPage reads the next page. It adds the paging parameters to query.
func (l *listing[T]) readPage(ctx context.Context, c *cli.Client, query url.Values) error {
	query.Set("limit", strconv.Itoa(min(l.limit-len(l.items), pager.MaxLimit)))
	query.Set("cursor", l.cursor)
	var fields map[string]json.RawMessage
	if _, err := c.Get(ctx, "/v1/"+l.name+"?"+query.Encode(), &fields); err != nil {
		return err
	}
	var items []T
	if err := c.Decode(fields[l.name], &items); err != nil {
		return err
	}
	l.items = append(l.items, items...)
	l.cursor = ""
	if next, more := fields["next"]; more {
		return c.Decode(next, &l.cursor)
	}
	return nil
}

// print prints the items that were read, and how to get the rest.
func (l *listing[T]) print(c *cli.Client, table func(io.Writer, []T)) error {
	result := map[string]any{l.name: l.items}
	if l.cursor != "" {
		result["next"] = l.cursor
	}
	if err := c.Print(result, func(w io.Writer) { table(w, l.items) }); err != nil || l.cursor == "" {
		return err
	}
	_, err := fmt.Fprintln(c.Notes,
		"There may be more: raise --limit, or continue with --cursor", terminal.Escape(l.cursor))
	return err
}
