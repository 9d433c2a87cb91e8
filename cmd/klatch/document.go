package main

import (
	"time"

	"github.com/spf13/cobra"
)

func newDocument() *cobra.Command {
	return parent(&cobra.Command{
		Use:     "document",
		Short:   "List documents",
		Example: "  klatch document list --prefix prices",
	}, newDocumentList())
}

func newDocumentList() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "list",
		Short:   "List documents by ID, without their bodies",
		Example: "  klatch document list\n  klatch document list --prefix prices --tenant shop -o json",
	}
	cmd.Flags().String("prefix", "", "list only IDs that start with this `text`")
	type item struct {
		ID, ContentType   string
		Bytes             int
		Modified, Expires time.Time
	}
	return listing[item]{
		path: "/v1/documents", field: "documents", filters: map[string]string{"prefix": "prefix"},
		columns: []string{"ID", "TYPE", "BYTES", "MODIFIED", "EXPIRES"},
		row:     func(d item) []any { return []any{d.ID, d.ContentType, d.Bytes, d.Modified, d.Expires} },
	}.command(cmd)
}
