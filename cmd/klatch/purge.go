package main

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"

	"github.com/spf13/cobra"

	"klatch/internal/admin"
	"klatch/internal/cli"
	"klatch/internal/purge"
)

func newPurge() *cobra.Command {
	var client cli.Client
	var selector purge.Selector
	cmd := &cobra.Command{
		Use:   "purge [URL…]",
		Short: "Purge cached responses on all nodes",
		Long: `Purge cached responses on all nodes, by URL, tag, cache group or path prefix. The next request goes
to the origin. A response that is in flight during the purge is not cached.

A purge applies to one tenant, which --tenant selects. The host of a URL does not.`,
		Example: `  klatch purge http://shop.example/products/7
  klatch purge /products/7 /products/8
  klatch purge --tag product-7 --tag sale
  klatch purge --prefix /products
  klatch purge --tenant shop --all`,
	}
	cmd.Flags().StringSliceVar(&selector.Tags, "tag", nil, "`tags` from Surrogate-Key, Cache-Tag and similar headers")
	cmd.Flags().StringSliceVar(&selector.Groups, "group", nil, "cache `groups` (RFC 9875)")
	cmd.Flags().StringVar(&selector.Prefix, "prefix", "", "purge this `path` and everything below it")
	cmd.Flags().BoolVar(&selector.All, "all", false, "purge all responses")
	cmd.Flags().BoolVar(&selector.Soft, "soft", false,
		"mark responses stale instead, so that stale-while-revalidate applies")
	return client.TenantCommand(cmd, func(ctx context.Context, args []string) error {
		selector.URLs = args
		if _, err := selector.Scopes(); err != nil {
			return cli.Usagef("%w (see klatch purge --help)", err)
		}
		var receipt admin.Purged
		text, err := client.Call(ctx, http.MethodPost, "/v1/purge", selector, &receipt)
		if err != nil {
			return err
		}
		return client.Print(text, func(w io.Writer) {
			fmt.Fprintf(w, "purged on %s, epoch %d\n", strings.Join(receipt.Acknowledged, ", "), receipt.Epoch)
			if selector.Prefix != "" && !strings.HasSuffix(selector.Prefix, "/") && !selector.All {
				fmt.Fprintf(w, "the prefix covers %s only, since it matches whole path segments\n",
					strings.Join(purge.Selector{Prefix: selector.Prefix}.Paths(), " and "))
			}
			if len(receipt.Unconfirmed) > 0 {
				fmt.Fprintf(w, "not confirmed by %s: after %s they revalidate each read against the store\n",
					strings.Join(receipt.Unconfirmed, ", "), receipt.Bound)
			}
		})
	})
}
