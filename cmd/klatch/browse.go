package main

import (
	"github.com/spf13/cobra"

	"klatch/internal/server/browse"
)

const maskedNames = "The part of a name that may be a cookie is shown as … and a fingerprint."

func newRedisKeys() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "keys",
		Short:   "List klatch's Redis keys, without their values",
		Long:    "List the Redis keys in all databases, without their values.\n" + maskedNames,
		Example: "  klatch redis keys\n  klatch redis keys --prefix cart: --type hash --tenant shop",
	}
	cmd.Flags().String("prefix", "", "list only names that start with this `text`")
	cmd.Flags().String("type", "", "list only this `type`: string, hash, list, set or zset")
	cmd.Flags().String("database", "", "list only the database with this `number`")
	return listing[browse.Key]{
		path: "/v1/keys", field: "keys",
		filters: map[string]string{"prefix": "prefix", "type": "type", "database": "database"},
		columns: []string{"NAME", "DATABASE", "TYPE", "BYTES", "EXPIRES"},
		row:     func(k browse.Key) []any { return []any{k.Name, k.Database, k.Type, k.Bytes, k.Expires} },
	}.command(cmd)
}

func newCacheList() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "list",
		Short:   "List the pages in the nodes' memory",
		Long:    "List the cached pages in the nodes' memory. Pages that are only on disk are omitted.\n" + maskedNames,
		Example: "  klatch cache list\n  klatch cache list --prefix /products/ --tenant shop",
	}
	cmd.Flags().String("prefix", "", "list only URLs or paths that start with this `text`")
	return entryListing("/v1/cache/pages", "pages", "URL", map[string]string{"prefix": "prefix"}).command(cmd)
}

func entryListing(path, field, name string, filters map[string]string) listing[browse.Entry] {
	return listing[browse.Entry]{
		path: path, field: field, filters: filters, columns: []string{name, "STATE", "BYTES", "EXPIRES", "NODES"},
		row: func(e browse.Entry) []any { return []any{e.Name, e.State, e.Bytes, e.Expires, orDash(e.Nodes)} },
	}
}

func newGoCache() *cobra.Command {
	list := listing[browse.GoCacheSummary]{
		path: "/v1/go-caches", field: "caches",
		columns: []string{"NAME", "ENTRIES", "BYTES", "HITS", "MISSES", "NODES"},
		row: func(c browse.GoCacheSummary) []any {
			return []any{c.Name, c.Entries, c.Bytes, c.Hits, c.Misses, orDash(c.Nodes)}
		},
	}.command(&cobra.Command{
		Use: "list", Short: "List the caches, with their totals over all nodes", Example: "  klatch go-cache list",
	})
	entries := &cobra.Command{
		Use:     "entries",
		Short:   "List a cache's entries in the nodes' memory, without their values",
		Example: "  klatch go-cache entries --cache products --prefix tea",
	}
	entries.Flags().String("cache", "", "`name` of the cache (required)")
	entries.Flags().String("prefix", "", "list only keys that start with this `text`")
	entryListing("/v1/go-caches/entries", "entries", "KEY", map[string]string{"cache": "cache", "prefix": "prefix"}).
		command(entries)
	entries.PreRunE = func(cmd *cobra.Command, _ []string) error {
		if !cmd.Flags().Changed("cache") {
			return usagef("specify a cache with --cache; klatch go-cache list shows their names")
		}
		return nil
	}
	for _, cmd := range []*cobra.Command{list, entries} {
		_ = cmd.Flags().MarkHidden("tenant") // Go caches belong to none
	}
	return parent(&cobra.Command{
		Use:     "go-cache",
		Short:   "Inspect the caches of Go programs",
		Example: "  klatch go-cache list\n  klatch go-cache entries --cache products",
	}, list, entries)
}
