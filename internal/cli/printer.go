package cli

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"
)

// Action is the body of a command.
type Action func(ctx context.Context, args []string) error

// Printer writes a command's result in the format selected by --output.
type Printer struct {
	Format string // text or json
	Out    io.Writer
	Notes  io.Writer // for progress and warnings
}

// Command adds the --output flag to cmd, and makes it set up p and call run.
func (p *Printer) Command(cmd *cobra.Command, run Action) *cobra.Command {
	cmd.Flags().StringVarP(&p.Format, "output", "o", "text", "output `format`: text or json")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if p.Format != "text" && p.Format != "json" {
			return Usagef("-o %q: use text or json", p.Format)
		}
		p.Out = cmd.OutOrStdout()
		p.Notes = cmd.ErrOrStderr()
		return run(cmd.Context(), args)
	}
	return cmd
}

// Print writes result if the format is JSON, and otherwise what text writes, with tab-separated columns aligned.
// result is either a []byte with JSON or a value to marshal. Writes to w cannot fail.
func (p *Printer) Print(result any, text func(w io.Writer)) error {
	var output bytes.Buffer
	if p.Format != "json" {
		table := tabwriter.NewWriter(&output, 0, 0, 2, ' ', 0)
		text(table)
		_ = table.Flush() // writes to a buffer
	} else if encoded, ok := result.([]byte); ok {
		fmt.Fprintf(&output, "%s\n", bytes.TrimSpace(encoded))
	} else if err := json.NewEncoder(&output).Encode(result); err != nil {
		return err
	}
	_, err := output.WriteTo(p.Out)
	return err
}

// Printf is like Print, for a text that is formatted as by [fmt.Printf].
func (p *Printer) Printf(result any, format string, args ...any) error {
	return p.Print(result, func(w io.Writer) { fmt.Fprintf(w, format, args...) })
}

// Printf prints the result of a command that has no --output flag.
func Printf(cmd *cobra.Command, format string, args ...any) error {
	_, err := fmt.Fprintf(cmd.OutOrStdout(), format, args...)
	return err
}

// OrDash formats a list as a table cell.
func OrDash(list []string) string { return cmp.Or(strings.Join(list, " "), "-") }
