// Package cmdline builds the command lines of nodes that tests start.
package cmdline

import (
	"slices"
	"strings"

	"klatch/internal/config"
)

// Override returns args with only the last occurrence of each setting that takes one value, since klatch rejects
// repeats. It lets a test override the defaults of its harness.
func Override(args []string) []string {
	settings := config.Settings()
	var groups [][]string // each is a flag with its value, or another argument
	last := map[string]int{}
	for len(args) > 0 {
		flag, _, hasValue := strings.Cut(args[0], "=")
		n := 1
		if i := slices.IndexFunc(settings, func(s config.Setting) bool { return "--"+s.Flag() == flag }); i >= 0 {
			if !hasValue && !settings[i].IsSwitch {
				n = min(2, len(args))
			}
			if earlier, ok := last[flag]; ok && !settings[i].IsList {
				groups[earlier] = nil
			}
			last[flag] = len(groups)
		}
		groups, args = append(groups, args[:n]), args[n:]
	}
	return slices.Concat(groups...)
}
