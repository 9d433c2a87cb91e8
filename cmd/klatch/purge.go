package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"klatch/internal/admin"
	"klatch/internal/appcache"
	"klatch/internal/cli"
	"klatch/internal/node/agent"
	"klatch/internal/purge"
	"klatch/proto"
)

func newPurge() *cobra.Command {
	var client cli.Client
	var selector purge.Selector
	cmd := &cobra.Command{
		Use:   "purge [URL…]",
		Short: "Purge HTTP responses, or an application's cache, on all nodes",
		Long: `Purge the proxy's responses on all nodes, by URL, tag, cache group or path prefix. The next request goes
to the origin. A response that is in flight during the purge is not cached.

A purge applies to one tenant, which --tenant selects. The host of a URL does not.

With --cache, purge an application's cache instead, by tag or as a whole. The cache of a client library also needs
--application, and belongs to one tenant. A Go program's cache has no application, and all tenants share it.

Sessions, documents and Redis keys are never purged.`,
		Example: `  klatch purge http://shop.example/products/7
  klatch purge /products/7 /products/8
  klatch purge --tag product-7 --tag sale
  klatch purge --prefix /products
  klatch purge --tenant shop --all
  klatch purge --application shop --cache products --tag tea
  klatch purge --cache prices --tag acme
  klatch purge --cache prices --all`,
	}
	cache := cmd.Flags().String("cache", "", "`name` of the application's cache to purge")
	application := cmd.Flags().String("application", "", "`name` of the application that has the cache; none for Go")
	cmd.Flags().StringSliceVar(&selector.Tags, "tag", nil, "`tags` from a header like Surrogate-Key, or for --cache")
	cmd.Flags().StringSliceVar(&selector.Groups, "group", nil, "cache `groups` (RFC 9875)")
	cmd.Flags().StringVar(&selector.Prefix, "prefix", "", "purge this `path` and everything below it")
	cmd.Flags().BoolVar(&selector.All, "all", false, "purge all responses, or all values of the cache")
	cmd.Flags().BoolVar(&selector.Soft, "soft", false,
		"mark responses stale instead, so that stale-while-revalidate applies")
	return client.TenantCommand(cmd, func(ctx context.Context, args []string) error {
		selector.URLs = args
		ofCache, ofApplication := cmd.Flags().Changed("cache"), cmd.Flags().Changed("application")
		switch {
		case ofApplication && !ofCache:
			return cli.Usagef("--application needs --cache")
		case !ofCache:
			return purgeResponses(ctx, &client, selector.Trimmed())
		case !isTagsOrAll(selector):
			return cli.Usagef("--cache takes either --tag or --all, and no key, URL, --group, --prefix or --soft")
		case ofApplication:
			name := appcache.Name{Application: *application, Cache: *cache}
			return purgeApplicationCache(ctx, &client, name, selector)
		}
		return purgeGoCache(ctx, &client, *cache, selector)
	})
}

func isTagsOrAll(s purge.Selector) bool {
	return len(s.URLs) == 0 && len(s.Groups) == 0 && s.Prefix == "" && !s.Soft && s.All != (len(s.Tags) > 0)
}

func purgeApplicationCache(ctx context.Context, c *cli.Client, name appcache.Name, s purge.Selector) error {
	values := admin.ApplicationSelector{Name: name, Tags: s.Tags, All: s.All}
	var receipt admin.Purged
	text, err := c.Call(ctx, http.MethodPost, "/v1/application-caches/purge", values, &receipt)
	if err != nil {
		return err
	}
	return c.Print(text, func(w io.Writer) {
		writeReceipt(w, fmt.Sprintf("cache %q of the application %q purged", name.Cache, name.Application), receipt)
		writePurged(w, s, tenantOf(c))
	})
}

func purgeGoCache(ctx context.Context, c *cli.Client, name string, s purge.Selector) error {
	if c.Tenant != "" {
		return cli.Usagef("--cache without --application takes no --tenant, because all tenants share a Go cache")
	}
	values := admin.GoSelector{Name: name, Tags: s.Tags, All: s.All}
	var receipt admin.Purged
	text, err := c.Call(ctx, http.MethodPost, "/v1/caches/purge", values, &receipt)
	if err != nil {
		return err
	}
	return c.Print(text, func(w io.Writer) {
		writeReceipt(w, fmt.Sprintf("Go cache %q purged", name), receipt)
		writePurged(w, s, "all tenants")
		if len(receipt.Unconfirmed) > 0 {
			fmt.Fprintln(w, "if the cache sets MaxStale, they may serve the old values for that long instead")
		}
	})
}

var errNoProxy = errors.New("nothing was removed, because no live node runs the proxy")

// purgeResponses fails if there is no HTTP cache. It stores the purge even then, for the disk of a proxy that is down.
func purgeResponses(ctx context.Context, c *cli.Client, s purge.Selector) error {
	if _, err := s.Scopes(); err != nil {
		return cli.Usagef("%w (see klatch purge --help)", err)
	}
	var receipt admin.Purged
	text, err := c.Call(ctx, http.MethodPost, "/v1/purge", s, &receipt)
	if err != nil {
		return err
	}
	var caches admin.Caches
	if _, err := c.Get(ctx, "/v1/caches", &caches); err != nil {
		fmt.Fprintf(c.Notes, "cannot check that a node runs the proxy: %v\n", err)
	} else if len(caches.OfKind(agent.HTTPCache)) == 0 && len(caches.Unreachable) == 0 {
		return fmt.Errorf("%w; %s", errNoProxy, unaffected(caches))
	}
	return c.Print(text, func(w io.Writer) {
		done := "HTTP responses purged"
		if s.Soft {
			done = "HTTP responses marked stale"
		}
		writeReceipt(w, done, receipt)
		writePurged(w, s, tenantOf(c))
		if s.Prefix != "" && !strings.HasSuffix(s.Prefix, "/") && !s.All {
			fmt.Fprintf(w, "the prefix covers %s only, since it matches whole path segments\n",
				strings.Join(purge.Selector{Prefix: s.Prefix}.Paths(), " and "))
		}
		if s.All || len(s.Tags) > 0 {
			fmt.Fprintln(w, unaffected(caches))
		}
	})
}

// unaffected describes the caches that a purge of responses leaves alone.
func unaffected(caches admin.Caches) string {
	const redis = "Redis keys are never purged"
	var flags []string
	for _, cache := range caches.OfKind(agent.GoCache) {
		flags = append(flags, fmt.Sprintf("--cache %q", cache.Name))
	}
	for _, cache := range caches.OfKind(agent.ApplicationCache) {
		flags = append(flags, fmt.Sprintf("--application %q --cache %q", cache.Application, cache.Name))
	}
	if len(flags) == 0 {
		return redis
	}
	return "to purge an application's cache, add " + strings.Join(flags, " or ") + "; " + redis
}

func tenantOf(c *cli.Client) string { return "the tenant " + cmp.Or(c.Tenant, proto.DefaultTenant) }

// writePurged says what a purge has selected, and for whom.
func writePurged(w io.Writer, s purge.Selector, whom string) {
	var parts []string
	add := func(kind string, names ...string) {
		for _, name := range names {
			if name != "" {
				parts = append(parts, fmt.Sprintf("%s %q", kind, strings.TrimSpace(name)))
			}
		}
	}
	add("URL", s.URLs...)
	add("prefix", s.Prefix)
	add("tag", s.Tags...)
	add("group", s.Groups...)
	if s.All {
		parts = []string{"everything"}
	}
	fmt.Fprintf(w, "for %s: %s\n", whom, strings.Join(slices.Compact(parts), ", "))
}

func writeReceipt(w io.Writer, done string, receipt admin.Purged) {
	fmt.Fprintf(w, "%s on %s, epoch %d\n", done, strings.Join(receipt.Acknowledged, ", "), receipt.Epoch)
	if len(receipt.Unconfirmed) > 0 {
		fmt.Fprintf(w, "not confirmed by %s: after %s they revalidate each read against the store\n",
			strings.Join(receipt.Unconfirmed, ", "), receipt.Bound)
	}
}
