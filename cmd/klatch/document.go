package main

import (
	"github.com/spf13/cobra"

	"klatch/internal/admin"
	"klatch/internal/cli"
)

func newDocument() *cobra.Command {
	return cli.Parent(&cobra.Command{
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
	return cli.Listing[admin.Document]{
		Path: "/v1/documents", Field: "documents", Filters: map[string]string{"prefix": "prefix"},
		Columns: []string{"ID", "TYPE", "BYTES", "MODIFIED", "EXPIRES"},
		Row:     func(d admin.Document) []any { return []any{d.ID, d.ContentType, d.Bytes, d.Modified, d.Expires} },
	}.Command(cmd)
}
