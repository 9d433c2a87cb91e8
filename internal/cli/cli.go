// Package cli holds what the commands of the core and of the modules share: the client of a node's admin API, output
// formats, argument checks, and the sources of settings.
package cli

import (
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"klatch/internal/config"
)

// Commander is a module that adds commands to the binary.
type Commander interface {
	// Commands returns top-level commands. If the core has one of the same name, that gets its subcommands. schema
	// has the settings of all modules, because a configuration file may contain any of them.
	Commands(schema config.Schema) []*cobra.Command
}

// ErrReported makes a command fail without a message, because its output already says why.
var ErrReported = errors.New("the command has reported a failure")

// UsageError reports invalid flags or arguments.
type UsageError struct{ error }

// Usagef returns a UsageError with a message formatted as by [fmt.Errorf].
func Usagef(format string, args ...any) error { return UsageError{fmt.Errorf(format, args...)} }

// Parent adds subcommands to cmd, which only prints its help when it is run itself.
func Parent(cmd *cobra.Command, subcommands ...*cobra.Command) *cobra.Command {
	cmd.Args = NoArguments
	cmd.RunE = func(cmd *cobra.Command, _ []string) error { return cmd.Help() }
	cmd.AddCommand(subcommands...)
	return cmd
}

// NoArguments rejects positional arguments. For a mistyped subcommand, it suggests the closest match.
func NoArguments(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	if cmd.HasSubCommands() {
		var known []string
		for _, c := range cmd.Commands() {
			known = append(known, c.Name())
			for _, sub := range c.Commands() {
				known = append(known, c.Name()+" "+sub.Name())
			}
		}
		return Usagef("unknown command %q for %s%s (see %[2]s --help)",
			args[0], cmd.CommandPath(), DidYouMean(args[0], known))
	}
	if cmd.Flags().Lookup("config") != nil {
		return Usagef("%s takes no arguments; to read settings from a file, use --config FILE", cmd.CommandPath())
	}
	if cmd.Flags().Lookup("admin") != nil {
		return Usagef("%s takes no arguments; --admin selects the node (see %[1]s --help)", cmd.CommandPath())
	}
	return Usagef("%s takes no arguments (see %[1]s --help)", cmd.CommandPath())
}

// Arguments returns a validator that accepts between least and most arguments.
func Arguments(least, most int) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) < least || len(args) > most {
			return Usagef("usage: %s", cmd.UseLine())
		}
		return nil
	}
}
