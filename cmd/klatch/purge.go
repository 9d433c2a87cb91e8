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
		Short: "Remove pages from the caches of all nodes",
		Long: `Remove pages from the caches of all nodes: by URL, by tag, by cache group, or all pages below a path. The next request
for such a page fetches it again. A page that is being fetched during the purge is not kept.`,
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
				return errors.New("the node did not answer as expected; is it of another release?")
			}
			return client.print(text, func(w io.Writer) error {
				_, err := fmt.Fprintf(w, "purged on %s, epoch %s\n", strings.Join(receipt.Acknowledged, ", "), receipt.Epoch)
				if len(receipt.Unconfirmed) > 0 {
					_, err = fmt.Fprintf(w, "not confirmed by %s: after %s they ask the store before each use\n", strings.Join(receipt.Unconfirmed, ", "), receipt.Bound)
				}
				return err
			})
		},
	}
	cmd.Flags().StringSliceVar(&selector.Tags, "tag", nil, "`tags` of Surrogate-Key and Cache-Tag")
	cmd.Flags().StringSliceVar(&selector.Groups, "group", nil, "cache `groups` (RFC 9875)")
	cmd.Flags().StringVar(&selector.Prefix, "prefix", "", "`path` below which all pages are removed")
	cmd.Flags().BoolVar(&selector.All, "all", false, "all pages")
	cmd.Flags().BoolVar(&selector.Soft, "soft", false, "make the pages stale instead: they may be served while they are fetched again, if the origin allows it")
	addClientFlags(cmd, &client)
	return cmd
}
