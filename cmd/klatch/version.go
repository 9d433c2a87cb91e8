package main

import (
	"context"
	"fmt"
	"runtime"

	"github.com/spf13/cobra"

	"klatch/internal/cli"
)

// release is the version of this source. deploy/package/version.sh reads this line, and make replaces the value with
// that script's output, which also names a commit between releases.
var release = "v0.5.0"

// versionLine returns the output of klatch version and klatch --version.
func versionLine() string { return fmt.Sprintf("klatch %s (%s)\n", release, runtime.Version()) }

func newVersion() *cobra.Command {
	var out cli.Printer
	return out.Command(&cobra.Command{
		Use:     "version",
		Short:   "Print the version",
		Example: "  klatch version\n  klatch version -o json",
		Args:    cli.NoArguments,
	}, func(_ context.Context, _ []string) error {
		return out.Printf(map[string]string{"release": release, "go": runtime.Version()}, "%s", versionLine())
	})
}
