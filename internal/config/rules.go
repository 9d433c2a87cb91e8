package config

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"go.yaml.in/yaml/v3"

	"klatch/internal/cache/rules"
	"klatch/internal/tenant"
	"klatch/proto"
)

// FileRules returns the rules that the node's own settings give a tenant, or nil. A tenant never inherits the default
// tenant's rules, which may name that tenant's origins and add its credentials to requests.
func (c *Config) FileRules(name string) *rules.List {
	if name == proto.DefaultTenant {
		return c.Rules
	}
	return c.TenantRules[name]
}

// RulesFor returns the rules in force for a tenant with the given stored settings. Stored rules replace the file's.
func (c *Config) RulesFor(name string, stored map[string]string) (*rules.List, rules.Source) {
	if text := stored[tenant.RulesKey]; text != "" {
		list, err := rules.Parse([]byte(text))
		if err == nil {
			return list, rules.FromAPI
		}
		// Ignoring the rules could share pages that they keep private.
		list, _ = rules.Parse([]byte(`[{bypass: true}]`)) // cannot fail
		return list, rules.Unparsable
	}
	if list := c.FileRules(name); list != nil {
		return list, rules.FromFile
	}
	return nil, rules.NoSource
}

// parseTenantRules parses a mapping from tenant names to rules.
func parseTenantRules(text []byte) (lists map[string]*rules.List, err error) {
	var nodes map[string]yaml.Node
	if len(text) == 0 {
		return nil, nil
	}
	if yaml.Unmarshal(text, &nodes) != nil {
		return nil, errors.New("give each tenant's name once, with its list of rules, as in shop: [{preset: tracking}]")
	}
	lists = map[string]*rules.List{}
	for _, name := range slices.Sorted(maps.Keys(nodes)) {
		if err := tenant.CheckName(name); err != nil {
			return nil, err
		}
		if text, err = yaml.Marshal(new(nodes[name])); err == nil {
			lists[name], err = rules.Parse(text)
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
	}
	return lists, nil
}
