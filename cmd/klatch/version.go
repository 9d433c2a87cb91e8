package main

import (
	"fmt"
	"io"
	"runtime"

	"github.com/spf13/cobra"
)

// versionLine returns the output of klatch version and klatch --version.
func versionLine() string { return fmt.Sprintf("klatch %s (%s)\n", release, runtime.Version()) }

func newVersion() *cobra.Command {
	var out printer
	cmd := &cobra.Command{
		Use:     "version",
		Short:   "Print the version",
		Example: "  klatch version\n  klatch version -o json",
		Args:    noArguments,
		RunE: func(*cobra.Command, []string) error {
			return out.printValue(map[string]string{"release": release, "go": runtime.Version()},
				func(w io.Writer) error {
					_, err := io.WriteString(w, versionLine())
					return err
				})
		},
	}
	out.addFlag(cmd)
	return cmd
}
