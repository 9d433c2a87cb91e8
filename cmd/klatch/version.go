package main

import (
	"context"
	"fmt"
	"runtime"

	"github.com/spf13/cobra"
)

// versionLine returns the output of klatch version and klatch --version.
func versionLine() string { return fmt.Sprintf("klatch %s (%s)\n", release, runtime.Version()) }

func newVersion() *cobra.Command {
	var out printer
	return out.command(&cobra.Command{
		Use:     "version",
		Short:   "Print the version",
		Example: "  klatch version\n  klatch version -o json",
		Args:    noArguments,
	}, func(_ context.Context, _ []string) error {
		return out.printf(map[string]string{"release": release, "go": runtime.Version()}, "%s", versionLine())
	})
}
