package main

import (
	"context"
	"fmt"
	"io"
	"net/http"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"

	"klatch/internal/admin"
	"klatch/internal/cli"
)

const cacheKeyHelp = `KEY is the key as the application's code has it. Add --prefix for Django's
KEY_PREFIX or Keyv's namespace. Write a Python tuple as a JSON array,
a number without trailing zeros, and a datetime as its isoformat() in UTC.
In Django, the cache's name is "default" unless LOCATION has another.`

func newCache() *cobra.Command {
	return cli.Parent(&cobra.Command{
		Use:     "cache",
		Short:   "Look at one key of an application's cache, or delete it",
		Example: "  klatch cache get --application shop --cache products 7",
	}, cacheKeyCommand("inspect", writeCachedValue, &cobra.Command{
		Use:   "get KEY",
		Short: "Show whether a key is cached, with its size and TTL",
		Long:  "Show whether the nodes have a key's value, with its size and its remaining TTL.\n\n" + cacheKeyHelp,
		Example: `  klatch cache get --application shop --cache products 7
  klatch cache get --application shop --cache default --prefix site1 price:7
  klatch cache get --application shop --cache orders '["ann", 2027]'`,
	}), cacheKeyCommand("delete", writeDeletedValue, &cobra.Command{
		Use:     "delete KEY",
		Short:   "Delete a key on all nodes and servers; succeeds if it is not cached",
		Long:    "Delete a key at the nodes, and in all of the application's processes.\n\n" + cacheKeyHelp,
		Example: "  klatch cache delete --application shop --cache products 7",
	}))
}

// cacheKeyCommand makes cmd run an operation on one key.
func cacheKeyCommand(operation string, write func(io.Writer, admin.CachedValue), cmd *cobra.Command) *cobra.Command {
	var client cli.Client
	var key admin.CacheKey
	cmd.Args = cli.Arguments(1, 1)
	cmd.Flags().StringVar(&key.Application, "application", "", "`name` of the application")
	cmd.Flags().StringVar(&key.Cache, "cache", "", "`name` of the application's cache")
	cmd.Flags().StringVar(&key.Prefix, "prefix", "", "Django's KEY_PREFIX, or Keyv's `namespace`")
	cmd.Flags().IntVar(&key.Version, "key-version", 0, "Django's `version` of the key, if it is not 1")
	return client.TenantCommand(cmd, func(ctx context.Context, args []string) error {
		if key.Application == "" || key.Cache == "" {
			return cli.Usagef("--application and --cache are required; the console's Cache page lists their names")
		}
		key.Key = args[0]
		var value admin.CachedValue
		text, err := client.Call(ctx, http.MethodPost, "/v1/application-caches/"+operation, key, &value)
		if err != nil {
			return err
		}
		if !value.Cached && key.Prefix == "" {
			fmt.Fprintln(client.Notes, "If you expected a value, see --help for --prefix and --key-version.")
		}
		return client.Print(text, func(w io.Writer) { write(w, value) })
	})
}

func writeCachedValue(w io.Writer, value admin.CachedValue) {
	switch size := humanize.IBytes(uint64(value.Bytes)); {
	case !value.Cached:
		fmt.Fprintln(w, "not cached")
	case value.TTL == 0:
		fmt.Fprintf(w, "cached: %s, does not expire\n", size)
	default:
		fmt.Fprintf(w, "cached: %s, expires in %s\n", size, value.TimeLeft())
	}
}

func writeDeletedValue(w io.Writer, value admin.CachedValue) {
	if value.Cached {
		fmt.Fprintln(w, "deleted")
	} else {
		fmt.Fprintln(w, "no node had a value for this key")
	}
}
