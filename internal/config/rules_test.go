package config

import (
	"testing"

	"klatch/internal/cache/rules"
)

func TestRulesForPrefersStoredRulesAndInheritsNone(t *testing.T) {
	const own, shop, stored = `[{"origin":["http://internal"]}]`, `[{"ttl":"1s"}]`, `[{"ttl":"2s"}]`
	c, err := Parse(map[string]string{
		"proxy.listen": "127.0.0.1:0", "origin.url": "http://127.0.0.1:3000", "rules": own, "tenant-rules": "shop: " + shop,
	})
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []struct {
		tenant, stored, list string
		source               rules.Source
	}{
		{"default", "", own, rules.FromFile},
		{"default", stored, stored, rules.FromAPI},
		{"default", "[]", "[]", rules.FromAPI},
		{"shop", "", shop, rules.FromFile},
		{"shop", stored, stored, rules.FromAPI},
		{"blog", "", "[]", rules.NoSource},
		{"shop", `[{"from-a-newer-release":true}]`, `[{"bypass":true}]`, rules.Unparsable},
	} {
		list, source := c.RulesFor(want.tenant, map[string]string{"rules": want.stored})
		if list.String() != want.list || source != want.source {
			t.Errorf("RulesFor() = %s, %s, want %+v", list, source, want)
		}
	}
	if err := c.CheckTenant(map[string]string{"rules": "[{ttl: soon}]"}, nil); err == nil {
		t.Error("CheckTenant accepts invalid rules")
	}
}
