package cli

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"klatch/internal/config"
	"klatch/internal/setting"
)

// A value that is given twice is never dropped silently: lists accumulate, and for anything else a different value is
// an error.

// singleFlag records the values given for a flag that takes only one.
type singleFlag struct {
	pflag.Value
	given []string
}

// Set implements pflag.Value.
func (f *singleFlag) Set(text string) error {
	f.given = append(f.given, text)
	return f.Value.Set(text)
}

// RejectRepeatedFlags makes cmd and its subcommands fail if a flag with a single value is given different ones. The
// check is not part of parsing, because shell completion parses the flags twice.
func RejectRepeatedFlags(cmd *cobra.Command) {
	cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
		switch f.Value.(type) {
		case pflag.SliceValue, *settingFlag, *singleFlag:
			return
		}
		if f.DefValue == "0s" {
			f.DefValue = "0" // pflag omits a zero duration from the help only for its own type
		}
		f.Value = &singleFlag{Value: f.Value}
	})
	validate := cmd.Args
	cmd.Args = func(cmd *cobra.Command, args []string) (err error) {
		cmd.Flags().Visit(func(f *pflag.Flag) {
			if hasConflict(f.Value) {
				err = Usagef("--%s is given more than once, but takes one value: keep one", f.Name)
			}
		})
		if err != nil || validate == nil {
			return err
		}
		return validate(cmd, args)
	}
	for _, sub := range cmd.Commands() {
		RejectRepeatedFlags(sub)
	}
}

func hasConflict(value pflag.Value) bool {
	switch f := value.(type) {
	case *singleFlag:
		return differ(f.given)
	case *settingFlag:
		return differ(f.given) && !f.setting.IsList
	}
	return false
}

func differ(texts []string) bool {
	return slices.ContainsFunc(texts, func(text string) bool { return text != texts[0] })
}

// isListSetting reports whether key is a setting that takes a list.
func isListSetting(schema config.Schema, key string) bool {
	return slices.ContainsFunc(schema.Settings(), func(s setting.Setting) bool { return s.Key == key && s.IsList })
}

// isSingleSetting reports whether key is a setting that takes no list.
func isSingleSetting(schema config.Schema, key string) bool {
	return slices.ContainsFunc(schema.Settings(), func(s setting.Setting) bool { return s.Key == key && !s.IsList })
}

// hasDefaultItems reports whether key is a list that is not empty by default.
func hasDefaultItems(schema config.Schema, key string) bool {
	return slices.ContainsFunc(schema.Settings(), func(s setting.Setting) bool {
		return s.Key == key && s.IsList && s.Default != ""
	})
}

// isYAMLSetting reports whether key is a setting that takes a YAML document.
func isYAMLSetting(schema config.Schema, key string) bool {
	return slices.ContainsFunc(schema.Settings(), func(s setting.Setting) bool { return s.Key == key && s.IsYAML })
}

// joinLists concatenates two comma-separated lists, either of which may be empty.
func joinLists(first, second string) string {
	if first == "" || second == "" {
		return first + second
	}
	return first + "," + second
}

// ParseAssignments parses the values of --set, which have the form key=value.
func ParseAssignments(schema config.Schema, assignments []string) (map[string]string, error) {
	texts := map[string]string{}
	for _, assignment := range assignments {
		key, value, ok := strings.Cut(assignment, "=")
		if !ok {
			return nil, Usagef("--set %q: use key=value, such as limits.rate=500", assignment)
		}
		// If "$(cat rules.yaml)" fails, the tenant must not lose the rules that keep its personal pages private.
		if isBlank(value) && isYAMLSetting(schema, key) {
			return nil, Usagef("--set %s is empty: for none, use --set '%[1]s=[]'", key)
		}
		if previous, twice := texts[key]; isListSetting(schema, key) {
			value = joinLists(previous, value)
		} else if twice && value != previous {
			return nil, Usagef("--set %s is given more than once, but takes one value: keep one", key)
		}
		texts[key] = value
	}
	return texts, nil
}
