package config

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"klatch/internal/setting"
	"klatch/proto"
)

// Settings returns the core's settings in help order.
func Settings() []setting.Setting { return Schema{}.Settings() }

// Default returns the default configuration of a node without modules.
func Default() Config { return Schema{}.Default() }

// Parse is [Schema.Parse] for a node without modules.
func Parse(texts map[string]string, found ...error) (Config, error) {
	return Schema{}.Parse(texts, found...)
}

// Default returns the default configuration.
func (s Schema) Default() Config {
	config, err := s.Parse(nil)
	if err != nil {
		panic(err) // invalid default in settings.go
	}
	return config
}

// Parse builds a configuration from raw values by key, using defaults for missing keys. The error lists every invalid
// setting, along with any problems that the caller passes as found.
func (s Schema) Parse(texts map[string]string, found ...error) (Config, error) {
	return s.Build(func(*Config) []error { return found }, texts)
}

// Build starts from the defaults, lets assign change fields, and then applies texts. The error lists the problems that
// assign returns, and every invalid setting.
func (s Schema) Build(assign func(*Config) []error, texts map[string]string) (Config, error) {
	config := Config{sections: cloneSections(s), given: map[string]string{}}
	settings := config.settings()
	defaults, invalid := make([]string, len(settings)), make([]error, len(settings))
	for i, s := range settings {
		invalid[i] = s.Set(s.Default) // a program can choose the default of a module
		defaults[i] = s.Format()
	}
	problems := problemList(assign(&config))
	for _, key := range slices.Sorted(maps.Keys(texts)) {
		if !slices.ContainsFunc(settings, func(s setting.Setting) bool { return s.Key == key }) {
			problems = append(problems, config.unknownSetting(key))
		}
	}
	given, on := map[string]string{}, map[string]bool{}
	isDefault := map[string]bool{} // however it is spelled
	for i, s := range settings {
		if _, ok := texts[s.Key]; ok {
			given[s.Key] = s.Text(texts)
			invalid[i] = s.Set(given[s.Key])
		} else if assigned := s.Format(); assigned != defaults[i] {
			given[s.Key] = assigned
		}
		if invalid[i] != nil {
			problems.addf("%s %w", config.Ref(s.Flag()), invalid[i])
		}
		text := s.Text(given)
		on[s.Key] = text != "" && text != "0"
		isDefault[s.Key] = text == s.Default || (invalid[i] == nil && s.Format() == defaults[i])
		if _, ok := given[s.Key]; ok && (s.PerTenant || s.MustAgree) {
			config.given[s.Key] = text
		}
	}
	config.divideMemory()
	switch _, chosen := texts["gossip"]; { // the cluster secret protects the gossip port
	case chosen || config.Application: // a program has its own defaults
		on["gossip"] = config.Gossip != ""
	case slices.ContainsFunc(config.Join, IsRemote):
		config.Gossip = everywhere
	case len(config.Join) == 0 && StoreServers(config.Store) != nil:
		config.Gossip = AutoGossip
	}
	if config.Gossip == AutoGossip && given["name"] == "" && !config.Application {
		config.Name = config.instanceName()
	}
	for _, s := range settings {
		if len(s.Needs) == 0 || slices.ContainsFunc(s.Needs, func(key string) bool { return on[key] }) {
			continue
		}
		config.inactive = append(config.inactive, s.Key)
		if on[s.Key] && !isDefault[s.Key] {
			problems.addf("%s does nothing without %s: set that too, or leave out %[1]s",
				config.Ref(s.Flag()), config.anyOf(s.Needs))
		}
	}
	return config, Invalid(append(problems, config.Problems()...)...)
}

// Ref returns how an error refers to the setting with the given flag: as --flag, or as in the user's Go program.
func (c *Config) Ref(flag string) string {
	if c.FieldOf == nil {
		return "--" + flag
	}
	for _, s := range c.settings() {
		if s.Short == flag {
			return c.FieldOf(s.Key)
		}
	}
	return c.FieldOf(flag)
}

// unknownSetting returns the error for a key that no setting has.
func (c *Config) unknownSetting(key string) error {
	settings := c.settings()
	if i := slices.IndexFunc(settings, func(s setting.Setting) bool { return s.Flag() == key }); i >= 0 {
		return fmt.Errorf("%q is a group of settings: use %q", key, settings[i].Key)
	}
	if isForeign(settings, key) {
		return fmt.Errorf(`%s is unknown. If it belongs to a module, import "klatch/server", and add the module to `+
			"server.Options.Modules; docs/reference/settings.md lists all settings", c.Ref(key))
	}
	return fmt.Errorf("%s is unknown; docs/reference/settings.md lists all settings", c.Ref(key))
}

// anyOf lists the settings with the given keys as alternatives.
func (c *Config) anyOf(keys []string) string {
	settings := c.settings()
	var flags []string
	for _, key := range keys {
		i := slices.IndexFunc(settings, func(s setting.Setting) bool { return s.Key == key })
		flags = append(flags, c.Ref(settings[i].Flag()))
	}
	return strings.Join(flags, " or ")
}

// Invalid returns an error that wraps [ErrInvalid] and all problems, one per line, or nil if there are none. It
// ignores nil errors.
func Invalid(problems ...error) error {
	problems = slices.DeleteFunc(slices.Clone(problems), func(err error) bool { return err == nil })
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

// ForTenant returns c with a tenant's overrides applied. Invalid overrides are skipped and reported in err. unknown
// lists the keys that tenants cannot set on this node: they are of another release, or of a module that it lacks.
func (c *Config) ForTenant(texts map[string]string) (config Config, unknown []string, err error) {
	config = *c
	config.sections = cloneSections(c.sections)
	settings := config.settings()
	rest := maps.Clone(texts)
	var problems problemList
	for _, s := range settings {
		if s.NotInherited {
			_ = s.Set(s.Default) // defaults are valid
		}
		text, given := rest[s.Key]
		if !given || !s.PerTenant {
			continue
		}
		delete(rest, s.Key)
		if err := s.Set(s.Clean(text)); err != nil {
			problems.addf("%s %w", s.Key, err)
		}
	}
	return config, slices.Sorted(maps.Keys(rest)), errors.Join(problems...)
}

// maxTenantSetting limits the bytes of a tenant's setting. The parser of a YAML document enforces its own limit.
const maxTenantSetting = 4 << 10

// CheckTenant validates a tenant's settings. It accepts an unknown setting or value that is unchanged from before,
// because a newer release or a node with another module may have set it.
func (c *Config) CheckTenant(texts, before map[string]string) error {
	settings := c.settings()
	for _, s := range settings {
		if !s.IsYAML && len(s.Key)+len(texts[s.Key]) > maxTenantSetting {
			return fmt.Errorf("setting %q is longer than %d bytes", s.Key, maxTenantSetting)
		}
	}
	changed := maps.Clone(texts)
	maps.DeleteFunc(changed, func(key, text string) bool {
		old, had := before[key]
		return had && old == text
	})
	_, unknown, invalid := c.ForTenant(changed)
	config, _, err := c.ForTenant(texts)
	problems := problemList{invalid, config.Cookie.CheckCookie()}
	if err == nil { // a skipped override would cause misleading conflicts
		for _, section := range sectionsWith[TenantChecker](&config) {
			problems = append(problems, section.TenantProblems()...)
		}
	}
	for _, key := range unknown {
		if isForeign(settings, key) {
			problems.addf("%.80q is not a tenant setting, or this node lacks its module; "+
				"docs/reference/settings.md lists them", key)
		} else {
			problems.addf("%.80q is not a tenant setting; docs/reference/settings.md lists them", key)
		}
	}
	return errors.Join(problems...)
}

// ClusterWide returns the values of the settings that must agree across nodes, by key. It omits settings that have no
// effect on this node, such as those of a disabled listener.
func (c *Config) ClusterWide() map[string]string {
	values := map[string]string{}
	for _, s := range c.settings() {
		switch {
		case !s.MustAgree || slices.Contains(c.inactive, s.Key):
		case s.IsList:
			elements := slices.Sorted(strings.SplitSeq(s.Text(c.given), ",")) // their order has no effect
			values[s.Key] = strings.Join(elements, ",")
		default:
			values[s.Key] = s.Format() // so that 60m equals 1h
		}
	}
	return values
}

// IgnoredByClients returns the keys of the given settings that have a [setting.Scope]. A default counts too: whoever
// sets session.idle=30m expects that timeout. overrides are those of a tenant.
func (c *Config) IgnoredByClients(overrides map[string]string) (keys []string) {
	for _, s := range c.settings() {
		if s.Only != "" && cmp.Or(overrides[s.Key], c.given[s.Key]) != "" {
			keys = append(keys, s.Key)
		}
	}
	return keys
}

// Effective is a setting's effective value for one tenant.
type Effective struct {
	Key, Value, Help string
	Source           string // human-readable origin of the value; empty for the default
}

// Explain returns a tenant's effective settings and their sources. t is nil for the default tenant. It omits
// YAML documents.
func (c *Config) Explain(t *proto.Tenant) (all []Effective) {
	var overrides map[string]string
	if t != nil {
		overrides = t.Settings
	}
	for _, s := range Schema(c.sections).Settings() { // of a copy, since the overrides are set to validate them
		if !s.PerTenant || s.IsYAML {
			continue
		}
		found := Effective{Key: s.Key, Value: s.Default, Help: strings.ReplaceAll(s.Description(), "`", "")}
		if text, given := c.given[s.Key]; given && (t == nil || !s.NotInherited) {
			found.Value, found.Source = text, "node "+c.Name
		}
		if text, given := overrides[s.Key]; given && s.Set(s.Clean(text)) == nil {
			found.Value, found.Source = text, "the tenant"
		}
		all = append(all, found)
	}
	return all
}
