package admin

import (
	"slices"
	"testing"

	"klatch/internal/appcache"
)

func TestKeyHasTheScopeOfEachClient(t *testing.T) {
	name := appcache.Name{Application: "shop", Cache: "products"}
	for text, key := range map[string]CacheKey{
		"7":                   {Key: "7"},
		":1:price":            {Key: "price"},
		"site:2:price":        {Key: "price", Prefix: "site", Version: 2},
		`["","<a\n>"]`:        {Key: "<a\n>"},
		`["keyv","keyv:7"]`:   {Key: "7"},
		`["shop","grün"]`:     {Key: "grün", Prefix: "shop"},
		`["shop","shop:tea"]`: {Key: "tea", Prefix: "shop"},

		"\xff" + `["gr\u00fcn \ud83c\udf75", "7", null, ["True"]]`: {Key: `["grün 🍵",7, null, [true]]`},
	} {
		key.Name = name
		if !slices.Contains(key.Scopes().Scopes, name.KeyScope(text)) {
			t.Errorf("%+v lacks the scope of %q", key, text)
		}
	}
	if slices.Contains(CacheKey{Name: name, Key: "7", Prefix: "site"}.Scopes().Scopes, name.KeyScope(":1:7")) {
		t.Error("a key with a prefix has the scope of the key without it")
	}
}
