package redis

import (
	"github.com/spf13/cobra"

	"klatch/internal/cli"
	"klatch/internal/config"
	"klatch/module/redis/internal/browse"
)

// Commands implements cli.Commander.
func (*port) Commands(config.Schema) []*cobra.Command {
	parent := cli.Parent(&cobra.Command{
		Use:     "redis",
		Short:   "List Redis keys, or migrate from Redis",
		Example: "  klatch redis keys\n  klatch redis import 127.0.0.1:6379",
	}, keysCommand(), importCommand())
	return []*cobra.Command{parent}
}

func keysCommand() *cobra.Command {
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
