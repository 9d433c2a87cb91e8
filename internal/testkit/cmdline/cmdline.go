// Package cmdline builds the command lines of nodes that tests start.
package cmdline

import (
	"slices"
	"strings"

	"klatch/internal/config"
)

// Override returns args with only the last occurrence of each flag, since klatch rejects repeats. It lets a test
// override the defaults of its harness. Only the core's lists accumulate; write a module's list with commas.
func Override(args []string) []string {
	isList := map[string]bool{}
	for _, s := range config.Settings() {
		isList["--"+s.Flag()] = s.IsList
	}
	var groups [][]string // each is a flag with its value, or the command
	last := map[string]int{}
	for _, arg := range args {
		if len(groups) > 0 && !strings.HasPrefix(arg, "--") {
			groups[len(groups)-1] = append(groups[len(groups)-1], arg)
			continue
		}
		flag, _, _ := strings.Cut(arg, "=")
		if earlier, ok := last[flag]; ok && !isList[flag] {
			groups[earlier] = nil
		}
		last[flag] = len(groups)
		groups = append(groups, []string{arg})
	}
	return slices.Concat(groups...)
}
