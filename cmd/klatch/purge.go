package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"

	"github.com/spf13/cobra"

	"klatch/internal/cache/purge"
)

func newPurge() *cobra.Command {
	var client nodeClient
	var selector purge.Selector
	cmd := &cobra.Command{
		Use:   "purge [URL…]",
		Short: "Purge cached responses on all nodes",
		Long: `Purge cached responses on all nodes, by URL, tag, cache group or path prefix. ` +
			`The next request goes to the
origin. A response that is in flight during the purge is not cached.`,
		Example: `  klatch purge http://shop.example/products/7
  klatch purge /products/7 /products/8
  klatch purge --tag product-7 --tag sale
  klatch purge --prefix /products
  klatch purge --all`,
		RunE: func(cmd *cobra.Command, args []string) error {
			selector.URLs = args
			if _, err := selector.Scopes(); err != nil {
				return usageError{fmt.Errorf("%w (see klatch purge --help)", err)}
			}
			text, err := client.call(cmd.Context(), http.MethodPost, "/v1/purge", selector)
			if err != nil {
				return err
			}
			var receipt struct {
				Epoch                     string
				Acknowledged, Unconfirmed []string
				Bound                     string
			}
			if err := json.Unmarshal(text, &receipt); err != nil {
				return errors.New("unexpected response from the node; is it running another release?")
			}
			return client.print(text, func(w io.Writer) error {
				_, err := fmt.Fprintf(w, "purged on %s, epoch %s\n",
					strings.Join(receipt.Acknowledged, ", "), receipt.Epoch)
				if len(receipt.Unconfirmed) > 0 {
					_, err = fmt.Fprintf(w, "not confirmed by %s: after %s they revalidate each read against the "+
						"store\n", strings.Join(receipt.Unconfirmed, ", "), receipt.Bound)
				}
				return err
			})
		},
	}
	cmd.Flags().StringSliceVar(&selector.Tags, "tag", nil, "`tags` of Surrogate-Key and Cache-Tag")
	cmd.Flags().StringSliceVar(&selector.Groups, "group", nil, "cache `groups` (RFC 9875)")
	cmd.Flags().StringVar(&selector.Prefix, "prefix", "", "purge this `path` and everything below it")
	cmd.Flags().BoolVar(&selector.All, "all", false, "purge all responses")
	cmd.Flags().BoolVar(&selector.Soft, "soft", false,
		"mark responses stale instead, so that stale-while-revalidate applies")
	addClientFlags(cmd, &client)
	return cmd
}
