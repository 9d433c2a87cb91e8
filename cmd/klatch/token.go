package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"klatch/internal/access"
	"klatch/internal/cli"
	"klatch/internal/platform/atomicfile"
	"klatch/internal/platform/userfile"
	"klatch/internal/secret"
)

func newToken() *cobra.Command {
	return cli.Parent(&cobra.Command{
		Use:     "token",
		Short:   "Manage API tokens",
		Example: "  klatch token new shop --scope write",
	}, newTokenNew(), newTokenShow())
}

func newTokenShow() *cobra.Command {
	return &cobra.Command{
		Use:   "show [FILE]",
		Short: "Print the token in a file, for containers without a shell",
		Long:  "Print the token or password in FILE. The default is the file that " + cli.TokenFileEnv + " names.",
		Example: `  docker compose exec klatch1 /klatch token show
  docker compose exec klatch1 /klatch token show /run/secrets/app_token`,
		Args: cli.Arguments(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			path := os.Getenv(cli.TokenFileEnv)
			if len(args) > 0 {
				path = args[0]
			}
			if path == "" {
				return cli.Usagef("name a file, or set %s", cli.TokenFileEnv)
			}
			lines, err := secret.ReadLines(path)
			if err != nil {
				return err
			}
			return cli.Printf(cmd, "%s\n", strings.Join(lines, "\n"))
		},
	}
}

func newTokenNew() *cobra.Command {
	var scopes []string
	var path string
	var out cli.Printer
	cmd := &cobra.Command{
		Use:   "new NAME",
		Short: "Create a token; its secret is shown only once",
		Long: `Create a token. Its secret is shown once and is not stored. Nodes need only the line with its hash,
in the --api-tokens file, which they reload when it changes. To revoke a token, delete its line.

Each scope includes the previous ones:
  metrics  read metrics
  read     read sessions, documents, events and cluster state
  write    write sessions and documents, purge
  admin    manage the cluster and its tenants

A scope can be limited to a tenant, as in write:shop. admin:shop can change its session.* and cookie.* settings.`,
		Example: `  klatch token new shop --scope write:shop
  klatch token new prometheus --scope metrics --append-to /etc/klatch/tokens
  (umask 077; klatch token new ops --scope admin --append-to /etc/klatch/tokens > ops.token)   ` +
			`# for --token-file ops.token`,
		Args: cli.Arguments(1, 1),
	}
	cmd.Flags().StringSliceVar(&scopes, "scope", nil,
		"`scope` of the token: metrics, read, write or admin; may be repeated")
	cmd.Flags().StringVar(&path, "append-to", "", "token `file` to append the line to; only the secret is printed")
	return out.Command(cmd, func(_ context.Context, args []string) error {
		if len(scopes) == 0 {
			return cli.Usagef("--scope is missing: use metrics, read, write or admin")
		}
		made, line, err := access.NewToken(args[0], scopes...)
		if err != nil {
			return cli.Usagef("%w", err)
		}
		result := map[string]string{"name": args[0], "secret": made, "line": line}
		if path == "" {
			return out.Printf(result, "secret\t%s\nline\t%s\n", made, line)
		}
		if err := appendToken(path, line); err != nil {
			return fmt.Errorf("--append-to: %w", err)
		}
		return out.Printf(result, "%s\n", made) // only the token, so that the output can be a --token-file
	})
}

// appendToken appends a line to a token file, creating the file if necessary. If the result would be invalid, it
// returns an error and leaves the file unchanged.
func appendToken(path, line string) error {
	path, err := userfile.Path(path)
	if err != nil {
		return err
	}
	data, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	known, err := userfile.Decode(data)
	if err != nil || !bytes.HasSuffix(data, known) { // the new line would be in another encoding than the rest
		return fmt.Errorf("%s is in UTF-16: save it as UTF-8", path)
	}
	if len(known) > 0 && known[len(known)-1] != '\n' {
		line = "\n" + line
	}
	if _, err := access.ParseTokens([]byte(string(known) + line)); err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	return atomicfile.Append(path, []byte(line+"\n"), 0o600)
}
