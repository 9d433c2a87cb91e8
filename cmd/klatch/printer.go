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

// printer writes a command's result in the format selected by --output.
type printer struct {
	form string
	out  io.Writer
}

// addFlag adds the --output flag. cmd.RunE must already be set.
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

// print writes result if the format is JSON, and otherwise calls text.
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

// printValue is like print but marshals result first.
func (p *printer) printValue(result any, text func(w io.Writer) error) error {
	encoded, err := json.Marshal(result)
	if err != nil {
		return err
	}
	return p.print(encoded, text)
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
