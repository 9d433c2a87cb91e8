package console

import (
	"fmt"
	"net/url"
	"strings"

	"klatch/internal/admin"
	"klatch/internal/admin/page"
)

// cachedKeyPage is the data of the page for one key of an application's cache.
type cachedKeyPage struct {
	admin.CacheScopes
	admin.CachedValue
	Delete string // the URL of the action
}

// findCachedKey returns the URL of a key's page. That has only hashes, since a key may be a secret.
func findCachedKey(r page.Request) (string, error) {
	query, err := url.ParseQuery(r.PostFormValue("cache"))
	if err != nil {
		return "", page.BadInput(err)
	}
	pasted := func(field string) string { return strings.TrimSpace(r.PostFormValue(field)) }
	key := admin.CacheKey{Name: scopesIn(query).Name, Key: pasted("key"), Prefix: pasted("prefix")}
	query["scope"] = key.Scopes().Scopes
	return "/cache/key?" + query.Encode(), nil
}

func scopesIn(query url.Values) admin.CacheScopes {
	return admin.CacheScopes{Application: query.Get("application"), Cache: query.Get("name"), Scopes: query["scope"]}
}

func showCachedKey(r page.Request) (any, error) {
	tenant, err := r.Tenant()
	if err != nil {
		return nil, err
	}
	shown := cachedKeyPage{CacheScopes: scopesIn(r.Query), Delete: "/cache/key/delete?" + r.Query.Encode()}
	if err := shown.Validate(); err != nil {
		return nil, page.BadInput(err)
	}
	shown.CachedValue, err = r.Admin.InspectCached(r.Context(), tenant, shown.CacheScopes)
	return shown, err
}

func deleteCachedKey(r page.Request) (page.Plan, error) {
	tenant, err := r.Tenant()
	if err != nil {
		return page.Plan{}, err
	}
	key := scopesIn(r.Query)
	cache := fmt.Sprintf("cache %.64q of the application %.64q", key.Cache, key.Application)
	return page.Plan{
		Title:   "Delete this key?",
		Text:    "It will be removed from the " + cache + ", in all processes.",
		Do:      "Delete",
		Done:    fmt.Sprintf("The key was deleted from the %s, for the tenant %q.", cache, tenant.Name),
		Subject: "one key of the " + cache,
		Run: func() (string, error) {
			value, err := r.Admin.DeleteCached(r.Context(), tenant, key)
			if !value.Cached {
				return "But no node had a value for it, so check the key and its prefix.", err
			}
			return r.Receipt(nil, err)
		},
	}, key.Validate()
}
