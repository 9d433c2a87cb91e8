package cli

import (
	"fmt"
	"strings"

	"github.com/spf13/pflag"
)

// A shell, Docker Compose and systemd all expand an unset variable to nothing. So an empty value is more often a
// mistake than a wish for none, and it must not take away a node's tokens or its store key.

// isBlank reports whether the text of a setting holds no value. "$A,$B" is a blank list if both variables are unset.
func isBlank(text string) bool { return strings.TrimSpace(strings.ReplaceAll(text, ",", "")) == "" }

// erasure returns the error for an empty variable or flag that overrides the value from another source.
func erasure(empty, source string) error {
	return fmt.Errorf("%s is empty, and would erase %s: give it a value, or remove one of the two", empty, source)
}

// erasureOfDefault returns the error for an empty variable or flag that overrides the default items of a list.
func erasureOfDefault(empty, key string) error {
	return fmt.Errorf("%s is empty, and would erase the default: give it a value, or remove it. "+
		"For an empty list, write %s: [] in the configuration file", empty, key)
}

// refuseEmptyFlag returns an error if the named flag is given without a value. The command need not have that flag.
func refuseEmptyFlag(flags *pflag.FlagSet, name string) error {
	if flag := flags.Lookup(name); flag != nil && flag.Changed && isBlank(flag.Value.String()) {
		return Usagef("--%s is empty: give it a value, or leave it out", name)
	}
	return nil
}
