package config

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"klatch/proto"
)

// Setting describes one setting of a node. Each setting is declared once, in settings.go. The flags, the environment, the
// configuration file, the settings of tenants, the checks and docs/reference/settings.md all use this declaration.
type Setting struct {
	Group   string // the heading above this setting in the help
	Key     string // the name of the flag, and the key in the configuration file
	Default string
	Help    string // one line of explanation; the word in `backquotes` stands for the value

	Needs     []string // keys of settings; one of them must be set, else this setting has no effect and is refused
	PerTenant bool     // a tenant may have its own value, which can change at any time
	Reloaded  bool     // the setting names files, and the node reads them again when they change

	Value
}

// Value reads and checks the text of a setting, and stores the result in a field of [Config].
type Value struct {
	Accepts  string // describes the valid texts; errors say "use" and then this. Empty: any text is valid
	Bounds   string // the smallest and the largest value; empty: no bounds
	IsList   bool   // the text is a list with commas
	IsSwitch bool   // the text is true or false

	set   func(text string) error // stores the text in the field; after an error, the field is unchanged
	check func() error            // checks the present value of the field
}

// Clean removes spaces and line breaks around a text, and around each value of a list.
func (v Value) Clean(text string) string {
	if !v.IsList {
		return strings.TrimSpace(text)
	}
	values := strings.Split(text, ",")
	for i := range values {
		values[i] = strings.TrimSpace(values[i])
	}
	return strings.Join(values, ",")
}

// group is a group of settings with one heading in the help.
type group struct {
	title    string
	settings []Setting
}

// Settings returns all settings, in the order of the help.
func Settings() []Setting { return new(Config).settings() }

func (c *Config) settings() (all []Setting) {
	for _, g := range c.groups() {
		for _, s := range g.settings {
			s.Group = g.title
			all = append(all, s)
		}
	}
	return all
}

// Default returns the configuration in which each setting has its default.
func Default() Config {
	config, err := Parse(nil)
	if err != nil {
		panic(err) // a default in settings.go is wrong
	}
	return config
}

// Parse returns the configuration for texts, a map from the keys of settings to their values. A setting without a text
// gets its default. The error names all wrong settings. It also includes found, the problems that the caller has already found.
func Parse(texts map[string]string, found ...error) (Config, error) {
	config := Config{given: map[string]string{}}
	settings, values := config.settings(), map[string]string{}
	for _, key := range slices.Sorted(maps.Keys(texts)) {
		if !slices.ContainsFunc(settings, func(s Setting) bool { return s.Key == key }) {
			found = append(found, fmt.Errorf("--%s is unknown; docs/reference/settings.md lists all settings", key))
		}
	}
	for _, s := range settings {
		text, given := texts[s.Key]
		if !given {
			text = s.Default
		}
		text = s.Clean(text)
		values[s.Key] = text
		if given && s.PerTenant {
			config.given[s.Key] = text
		}
		if err := s.set(text); err != nil {
			found = append(found, fmt.Errorf("--%s %w", s.Key, err))
			_ = s.set(s.Default) // the checks below need a value
		}
	}
	if _, given := texts["gossip"]; !given && slices.ContainsFunc(config.Join, isElsewhere) {
		config.Gossip = everywhere // the secret of the cluster protects it
	}
	isOff := func(key string) bool { return values[key] == "" || values[key] == "0" }
	for _, s := range settings {
		if len(s.Needs) > 0 && values[s.Key] != s.Default && !isOff(s.Key) && !slices.ContainsFunc(s.Needs, func(key string) bool { return !isOff(key) }) {
			found = append(found, fmt.Errorf("--%s does nothing without --%s: set that too, or leave out --%[1]s", s.Key, strings.Join(s.Needs, " or --")))
		}
	}
	return config, Invalid(append(found, config.Problems()...))
}

// Invalid returns an error that wraps [ErrInvalid] and all problems, each on a line of its own. Without problems it returns nil.
func Invalid(problems []error) error {
	switch len(problems) {
	case 0:
		return nil
	case 1:
		return fmt.Errorf("%w: %w", ErrInvalid, problems[0])
	default:
		lines := []any{ErrInvalid}
		for _, problem := range problems {
			lines = append(lines, problem)
		}
		return fmt.Errorf("%w:"+strings.Repeat("\n  %w", len(problems)), lines...)
	}
}

// ForTenant returns the configuration of a tenant: this configuration, changed by the settings of the tenant. The change feed
// of this configuration belongs to the default tenant, so it is left out. Wrong settings are left out too, and err names them. The
// result unknown lists the keys that no tenant can set in this release.
func (c *Config) ForTenant(texts map[string]string) (config Config, unknown []string, err error) {
	config = *c
	config.Changes = ChangesConfig{}
	rest := maps.Clone(texts)
	var problems []error
	for _, s := range config.settings() {
		text, given := rest[s.Key]
		if !given || !s.PerTenant {
			continue
		}
		delete(rest, s.Key)
		if err := s.set(s.Clean(text)); err != nil {
			problems = append(problems, fmt.Errorf("%s %w", s.Key, err))
		}
	}
	return config, slices.Sorted(maps.Keys(rest)), errors.Join(problems...)
}

// CheckTenant returns an error for settings that no tenant can have. It accepts an unknown setting that the tenant already has,
// because a node of a later release may have set it.
func (c *Config) CheckTenant(texts, before map[string]string) error {
	config, unknown, err := c.ForTenant(texts)
	_, unusable := config.Changes.Mapping()
	problems := []error{err, config.Cookie.CheckCookie(), unusable}
	if changes := config.Changes; err == nil && changes.Feed == nil && (changes.Match+changes.User != "" || len(changes.URLs) > 0) {
		problems = append(problems, errors.New("changes.* does nothing without changes.feed: set that too, or leave out the others"))
	}
	for _, key := range unknown {
		if text, had := before[key]; !had || text != texts[key] {
			problems = append(problems, fmt.Errorf("%.80q is no setting that a tenant can have; docs/reference/settings.md lists them", key))
		}
	}
	return errors.Join(problems...)
}

// Effective is the value that a setting has for one tenant.
type Effective struct {
	Key, Value, Help string
	Source           string // where the value comes from, in words; empty: it is the default
}

// Explain returns the settings that ForTenant gives to a tenant, each with its source. t is nil for the default tenant.
func (c *Config) Explain(t *proto.Tenant) (all []Effective) {
	for _, s := range Settings() {
		if !s.PerTenant {
			continue
		}
		found := Effective{Key: s.Key, Value: s.Default, Help: strings.ReplaceAll(s.Help, "`", "")}
		if text, given := c.given[s.Key]; given && (t == nil || !strings.HasPrefix(s.Key, "changes.")) {
			found.Value, found.Source = text, "node "+c.Name
		}
		if t != nil {
			if text, given := t.Settings[s.Key]; given && s.set(s.Clean(text)) == nil {
				found.Value, found.Source = text, "the tenant"
			}
		}
		all = append(all, found)
	}
	return all
}
