package cli

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"klatch/internal/record/pager"
	"klatch/internal/terminal"
)

// A Listing is a paged resource of the API. T has the fields of an item that the table shows.
type Listing[T any] struct {
	Path, Field string // Field holds the items in a response
	// Filters maps the names of the command's flags to query parameters.
	Filters map[string]string
	Columns []string
	Row     func(T) []any
}

// listPosition is the part of a response that all listings share.
type listPosition struct{ Next string }

// Command makes cmd print the listing. It adds the common flags; cmd must have those of the filters.
func (l Listing[T]) Command(cmd *cobra.Command) *cobra.Command {
	var client Client
	limit := cmd.Flags().Int("limit", 100, "maximum `number` of results")
	cursor := cmd.Flags().String("cursor", "", "continue an earlier listing at its `cursor`")
	cmd.Args = NoArguments
	return client.TenantCommand(cmd, func(ctx context.Context, _ []string) error {
		if *limit < 1 {
			return Usagef("--limit %d: use 1 or more", *limit)
		}
		query := url.Values{}
		for name, parameter := range l.Filters {
			if flag := cmd.Flags().Lookup(name); flag.Changed {
				query.Set(parameter, flag.Value.String())
			}
		}
		items, end, err := l.fetch(ctx, &client, query, *cursor, *limit)
		if err != nil {
			return err
		}
		return l.print(&client, items, end)
	})
}

// fetch reads pages until it has limit items or the listing ends.
func (l Listing[T]) fetch(
	ctx context.Context, c *Client, query url.Values, cursor string, limit int,
) (items []json.RawMessage, end listPosition, err error) {
	items = []json.RawMessage{}
	end.Next = cursor
	for more := true; more; more = end.Next != "" && len(items) < limit {
		query.Set("cursor", end.Next)
		query.Set("limit", strconv.Itoa(min(limit-len(items), pager.MaxLimit)))
		var fields map[string]json.RawMessage
		text, err := c.Get(ctx, l.Path+"?"+query.Encode(), &fields)
		if err != nil {
			return nil, end, err
		}
		var page []json.RawMessage
		end = listPosition{}
		if err := cmp.Or(c.Decode(fields[l.Field], &page), c.Decode(text, &end)); err != nil {
			return nil, end, err
		}
		items = append(items, page...)
	}
	return items, end, nil
}

// print writes the items as a table, or as one response of the API. It notes on standard error what they omit.
func (l Listing[T]) print(c *Client, items []json.RawMessage, end listPosition) error {
	rows := []string{strings.Join(l.Columns, "\t")}
	for _, text := range items {
		var item T
		if err := c.Decode(text, &item); err != nil {
			return err
		}
		var cells []string
		for _, value := range l.Row(item) {
			cells = append(cells, listCell(value))
		}
		rows = append(rows, strings.Join(cells, "\t"))
	}
	result, notes := map[string]any{l.Field: items}, ""
	if end.Next != "" {
		result["next"] = end.Next
		notes = "There may be more: raise --limit, or continue with --cursor " + terminal.Escape(end.Next) + "\n"
	}
	if err := c.Print(result, func(w io.Writer) { fmt.Fprintln(w, strings.Join(rows, "\n")) }); err != nil {
		return err
	}
	_, err := io.WriteString(c.Notes, notes)
	return err
}

// listCell formats a value that a client may have chosen as a table cell.
func listCell(value any) string {
	if t, ok := value.(time.Time); ok {
		if t.IsZero() {
			return "-"
		}
		return t.Format(time.RFC3339)
	}
	return cmp.Or(terminal.Escape(fmt.Sprint(value)), "-")
}
