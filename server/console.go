package server

import (
	"context"

	"klatch/internal/purge"
)

// purgePages invalidates a tenant's cached pages on all nodes, on behalf of the console.
func (h *host) purgePages(ctx context.Context, name string, pages purge.Selector) (unconfirmed []string, err error) {
	found, err := h.Tenants.ByName(name)
	if err != nil {
		return nil, err
	}
	pages.URLs = found.Upstream.Rules.WithCanonical("", pages.URLs)
	scopes, err := pages.Scopes()
	if err != nil {
		return nil, err
	}
	receipt, err := h.Purges.Purge(ctx, found.Space, scopes...)
	if err == nil {
		h.announce(found.Space, pages.Paths(), "")
	}
	return receipt.Unconfirmed, err
}
