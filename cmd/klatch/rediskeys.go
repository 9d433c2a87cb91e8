package main

import (
	"github.com/spf13/cobra"

	"klatch/internal/cli"
	"klatch/internal/server/browse"
)

func newRedisKeys() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "keys",
		Short: "List klatch's Redis keys, without their values",
		Long: "List the Redis keys in all databases, without their values.\n" +
			"The part of a name that may be a cookie is shown as … and a fingerprint.",
		Example: "  klatch redis keys\n  klatch redis keys --prefix cart: --type hash --tenant shop",
	}
	cmd.Flags().String("prefix", "", "list only names that start with this `text`")
	cmd.Flags().String("type", "", "list only this `type`: string, hash, list, set or zset")
	cmd.Flags().String("database", "", "list only the database with this `number`")
	return cli.Listing[browse.Key]{
		Path: "/v1/keys", Field: "keys",
		Filters: map[string]string{"prefix": "prefix", "type": "type", "database": "database"},
		Columns: []string{"NAME", "DATABASE", "TYPE", "BYTES", "EXPIRES"},
		Row:     func(k browse.Key) []any { return []any{k.Name, k.Database, k.Type, k.Bytes, k.Expires} },
	}.Command(cmd)
}
