package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"klatch/internal/sys/terminal"
)

// printer writes the result of a command in the form that the flag --output names.
type printer struct {
	form string
	out  io.Writer
}

// addFlag adds the flag --output to a command that already has its RunE.
func (p *printer) addFlag(cmd *cobra.Command) {
	cmd.Flags().StringVarP(&p.form, "output", "o", "text", "output `format`: text or json")
	run := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if p.form != "text" && p.form != "json" {
			return usageError{fmt.Errorf("-o %q: use text or json", p.form)}
		}
		p.out = cmd.OutOrStdout()
		return run(cmd, args)
	}
}

// print writes a result: as JSON with --output json, else as the text that the function text writes.
func (p *printer) print(result []byte, text func(w io.Writer) error) error {
	if p.form == "json" {
		_, err := p.out.Write(append(bytes.TrimSpace(result), '\n'))
		return err
	}
	table := tabwriter.NewWriter(p.out, 0, 0, 2, ' ', 0)
	if err := text(table); err != nil {
		return err
	}
	return table.Flush()
}

// printValue is like print, for a result that is not encoded yet.
func (p *printer) printValue(result any, text func(w io.Writer) error) error {
	encoded, err := json.Marshal(result)
	if err != nil {
		return err
	}
	return p.print(encoded, text)
}

// printLine writes one of many results at once: as a line of JSON with --output json, else as the given line.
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
