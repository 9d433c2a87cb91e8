package cli

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"klatch/internal/config"
	"klatch/internal/setting"
)

// settingFlag holds a setting's raw value. Validation is deferred to config.Parse, so that one error can list all
// invalid settings.
type settingFlag struct {
	setting setting.Setting
	text    string
	given   []string // the text of each occurrence
}

// String implements pflag.Value.
func (f *settingFlag) String() string { return f.text }

// Set implements pflag.Value. List flags may be repeated.
func (f *settingFlag) Set(text string) error {
	f.given = append(f.given, text)
	if len(f.given) > 1 && f.setting.IsList {
		text = joinLists(f.text, text)
	}
	f.text = text
	return nil
}

// Type implements pflag.Value.
func (f *settingFlag) Type() string {
	if f.setting.IsSwitch {
		return "bool"
	}
	return "text"
}

// addSettings adds a flag for each setting. A flag with a short name also accepts the full one.
func addSettings(flags *pflag.FlagSet, settings []setting.Setting) {
	short := map[string]string{} // by key
	flags.SetNormalizeFunc(func(_ *pflag.FlagSet, name string) pflag.NormalizedName {
		return pflag.NormalizedName(cmp.Or(short[name], name))
	})
	for _, s := range settings {
		if s.Short != "" {
			short[s.Key] = s.Short
			s.Help += ". Short for --" + s.Key
		}
		flag := flags.VarPF(&settingFlag{setting: s, text: s.Default}, s.Flag(), "", s.Help)
		if s.IsSwitch {
			flag.NoOptDefVal = "true"
		}
	}
}

// AddSomeSettings adds flags for the given settings of the core.
func AddSomeSettings(cmd *cobra.Command, keys ...string) {
	addSettings(cmd.Flags(), slices.DeleteFunc(config.Settings(), func(s setting.Setting) bool {
		return !slices.Contains(keys, s.Key)
	}))
}

// AddAllSettings adds --config and flags for all settings, which the help lists by group.
func AddAllSettings(schema config.Schema, cmd *cobra.Command) *cobra.Command {
	addSettings(cmd.Flags(), schema.Settings())
	AddConfigFlag(cmd)
	cmd.SetUsageFunc(func(cmd *cobra.Command) error { return printSettings(cmd, schema) })
	return cmd
}

// helpWidth is the column at which the settings help wraps.
const helpWidth = 120

// printSettings prints the usage of klatch serve, with the settings listed by group.
func printSettings(cmd *cobra.Command, schema config.Schema) error {
	out := cmd.OutOrStderr()
	fmt.Fprintf(out, "Usage:\n  %s\n\nExamples:\n%s\n", cmd.UseLine(), cmd.Example)
	others := pflag.NewFlagSet("", pflag.ContinueOnError)
	cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
		if _, isSetting := f.Value.(*settingFlag); !isSetting {
			others.AddFlag(f)
		}
	})
	for _, group := range schema.Groups() {
		flags := pflag.NewFlagSet("", pflag.ContinueOnError)
		flags.SortFlags = false
		addSettings(flags, group.Settings)
		fmt.Fprintf(out, "\n%s:\n%s", group.Title, flags.FlagUsagesWrapped(helpWidth))
	}
	fmt.Fprintf(out, "\nOther flags:\n%s", others.FlagUsagesWrapped(helpWidth))
	return nil
}
