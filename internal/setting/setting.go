// Package setting lets a package declare its settings next to the code that uses them. Package config collects the
// declarations.
package setting

import (
	"cmp"
	"strings"
)

// Setting describes one node setting. Flags, environment variables, the configuration file, tenant overrides,
// validation and docs/reference/settings.md are all derived from it.
type Setting struct {
	Key     string // NAME or GROUP.NAME; no key is also a group, so that YAML can nest all of them
	Short   string // a short name for the flag and the environment variable, such as store for store.url; optional
	Default string
	Help    string // one line; the `backquoted` word names the value
	Only    Scope  // whom the setting affects, if not every application

	Needs        []string // the setting is rejected unless one of these keys is also set
	Common       bool     // the help lists it without a topic
	PerTenant    bool     // tenants may override it at run time
	NotInherited bool     // the node's value applies only to the default tenant
	MustAgree    bool     // status reports nodes that have different values
	Reloaded     bool     // names files that are reloaded when they change
	Live         bool     // a YAML list that is reloaded when the configuration file changes

	Value
}

// Scope names the applications that a setting affects. The clients for Java, Node.js and Python are in no scope,
// because they follow the settings of their frameworks.
type Scope string

// The scopes, as the help prints them.
const (
	Go       Scope = "Go's middleware"
	GoAndAPI Scope = "Go's middleware and direct API calls"
)

// Description returns Help, followed by the setting's scope if it has one.
func (s Setting) Description() string {
	if s.Only == "" {
		return s.Help
	}
	return s.Help + "; only for " + string(s.Only)
}

// Flag returns the name of the setting's flag in help and error messages, without the dashes.
func (s Setting) Flag() string { return cmp.Or(s.Short, s.Key) }

// Value parses and validates a setting and stores it in a field.
type Value struct {
	Bounds     string // the valid range, if any
	IsList     bool   // a comma-separated list
	HasSpaces  bool   // spaces and semicolons do not separate the elements of this list
	IsSwitch   bool   // a boolean
	IsListener bool   // a listen address, or empty for none
	IsYAML     bool   // a YAML document, which the configuration file contains as a nested value

	Set    func(text string) error // parses text into the field; no effect on error
	Check  func() error            // validates the field's current value
	Format func() string           // returns the canonical text of the field's current value, if it is not a list
}

// Clean trims whitespace from text. It joins the elements of a list with plain commas, as Set expects them.
func (v Value) Clean(text string) string {
	if v.IsYAML && strings.TrimSpace(text) != "" {
		return text // the first line's indentation is significant
	}
	if v.IsList {
		return v.cleanList(text)
	}
	return strings.TrimSpace(text)
}

// Text returns the setting's raw value in texts without surrounding whitespace, or its default if texts lacks the key.
func (s Setting) Text(texts map[string]string) string {
	if text, given := texts[s.Key]; given {
		return s.Clean(text)
	}
	return s.Default
}

// Group is a section of the help.
type Group struct {
	Topic    string // selects the group in klatch serve --help TOPIC
	Title    string
	Settings []Setting
}
