package main

import (
	"github.com/spf13/cobra"
	"github.com/spf13/cobra/doc"

	"klatch/internal/cli"
)

// newManual returns the command that generates the man pages for make install. It honors SOURCE_DATE_EPOCH.
func newManual() *cobra.Command {
	return &cobra.Command{
		Use:    "manual DIR",
		Short:  "Write the manual pages into a directory",
		Hidden: true,
		Args:   cli.Arguments(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			root := cmd.Root()
			root.DisableAutoGenTag = true
			return doc.GenManTree(root, &doc.GenManHeader{Source: "klatch " + release, Manual: "klatch"}, args[0])
		},
	}
}
