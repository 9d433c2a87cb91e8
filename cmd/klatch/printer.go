package main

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

	"klatch/internal/terminal"
)

// action is the body of a command.
type action func(ctx context.Context, args []string) error

// printer writes a command's result in the format selected by --output.
type printer struct {
	form  string
	out   io.Writer
	notes io.Writer // for progress and warnings
}

// command adds the --output flag to cmd, and makes it set up p and call run.
func (p *printer) command(cmd *cobra.Command, run action) *cobra.Command {
	cmd.Flags().StringVarP(&p.form, "output", "o", "text", "output `format`: text or json")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if p.form != "text" && p.form != "json" {
			return usagef("-o %q: use text or json", p.form)
		}
		p.out = cmd.OutOrStdout()
		p.notes = cmd.ErrOrStderr()
		return run(cmd.Context(), args)
	}
	return cmd
}

// print writes result if the format is JSON, and otherwise what text writes, with tab-separated columns aligned.
// result is either a []byte with JSON or a value to marshal. Writes to w cannot fail.
func (p *printer) print(result any, text func(w io.Writer)) error {
	var output bytes.Buffer
	if p.form != "json" {
		table := tabwriter.NewWriter(&output, 0, 0, 2, ' ', 0)
		text(table)
		table.Flush()
	} else if encoded, ok := result.([]byte); ok {
		fmt.Fprintf(&output, "%s\n", bytes.TrimSpace(encoded))
	} else if err := json.NewEncoder(&output).Encode(result); err != nil {
		return err
	}
	_, err := output.WriteTo(p.out)
	return err
}

// printf is like print, for a text that is formatted as by [fmt.Printf].
func (p *printer) printf(result any, format string, args ...any) error {
	return p.print(result, func(w io.Writer) { fmt.Fprintf(w, format, args...) })
}

// printLine streams a single result, unbuffered: as a line of JSON, or else as the given line.
func (p *printer) printLine(result any, line terminal.Line) error {
	if p.form == "json" {
		encoded, err := json.Marshal(result)
		if err != nil {
			return err
		}
		line = terminal.Line{Text: string(encoded)}
	}
	return terminal.New(p.out).Print(line)
}

// printf prints the result of a command that has no --output flag.
func printf(cmd *cobra.Command, format string, args ...any) error {
	_, err := fmt.Fprintf(cmd.OutOrStdout(), format, args...)
	return err
}

// orDash formats a list as a table cell.
func orDash(list []string) string { return cmp.Or(strings.Join(list, " "), "-") }
