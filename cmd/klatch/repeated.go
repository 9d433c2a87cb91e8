package main

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"klatch/internal/config"
)

// A value that is given twice is never dropped silently: lists accumulate, and anything else is an error.

// singleFlag counts how often a flag with a single value is given.
type singleFlag struct {
	pflag.Value
	times int
}

// Set implements pflag.Value.
func (f *singleFlag) Set(text string) error {
	f.times++
	return f.Value.Set(text)
}

// rejectRepeatedFlags makes cmd and its subcommands fail if a flag with a single value is given twice. The check is not
// part of parsing, because shell completion parses the flags twice.
func rejectRepeatedFlags(cmd *cobra.Command) {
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
			if isRepeated(f.Value) {
				err = usagef("--%s is given more than once, but takes one value: keep one", f.Name)
			}
		})
		if err != nil || validate == nil {
			return err
		}
		return validate(cmd, args)
	}
	for _, sub := range cmd.Commands() {
		rejectRepeatedFlags(sub)
	}
}

func isRepeated(value pflag.Value) bool {
	switch f := value.(type) {
	case *singleFlag:
		return f.times > 1
	case *settingFlag:
		return f.times > 1 && !f.setting.IsList
	}
	return false
}

// isListSetting reports whether key is a setting that takes a list.
func isListSetting(key string) bool {
	return slices.ContainsFunc(config.Settings(), func(s config.Setting) bool { return s.Key == key && s.IsList })
}

// joinLists concatenates two comma-separated lists, either of which may be empty.
func joinLists(first, second string) string {
	if first == "" || second == "" {
		return first + second
	}
	return first + "," + second
}

// parseAssignments parses the values of --set, which have the form key=value.
func parseAssignments(assignments []string) (map[string]string, error) {
	texts := map[string]string{}
	for _, assignment := range assignments {
		key, value, ok := strings.Cut(assignment, "=")
		if !ok {
			return nil, usagef("--set %q: use key=value, such as session.idle=2h", assignment)
		}
		if _, twice := texts[key]; twice && !isListSetting(key) {
			return nil, usagef("--set %s is given more than once, but takes one value: keep one", key)
		}
		texts[key] = joinLists(texts[key], value)
	}
	return texts, nil
}
