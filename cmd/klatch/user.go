package main

import (
	"context"
	"fmt"
	"net/http"
	"net/url"

	"github.com/spf13/cobra"

	"klatch/internal/cli"
)

func newUser() *cobra.Command {
	return cli.Parent(&cobra.Command{
		Use:     "user",
		Short:   "Log users out",
		Example: "  klatch user logout ann\n  klatch tenant logout default   # all users",
	}, newUserLogout())
}

func newUserLogout() *cobra.Command {
	var client cli.Client
	return client.TenantCommand(&cobra.Command{
		Use:     "logout NAME",
		Short:   "End all of a user's sessions; succeeds if there are none",
		Example: "  klatch user logout ann",
		Args:    cli.Arguments(1, 1),
	}, func(ctx context.Context, args []string) error {
		name := args[0]
		if name == "" {
			return cli.Usagef("the name is empty; use one that klatch session list prints")
		}
		path := "/v1/users/" + url.PathEscape(name) + "/sessions"
		var before struct{ Sessions []struct{} } // counted, so that a misspelled name is noticed
		_, listErr := client.Get(ctx, path, &before)
		if _, err := client.Call(ctx, http.MethodDelete, path, nil, nil); err != nil {
			return err
		}
		if listErr != nil {
			return fmt.Errorf("the sessions have ended, but counting them failed: %w", listErr)
		}
		ended := len(before.Sessions)
		return client.Printf(fmt.Appendf(nil, `{"ended":%d}`, ended), "sessions ended: %d\n", ended)
	})
}
