package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"klatch/internal/cli"
	"klatch/internal/clock"
	"klatch/internal/config"
	"klatch/internal/membership/keyring"
	"klatch/internal/secret"
)

func newKeyring() *cobra.Command {
	return cli.Parent(&cobra.Command{
		Use:   "keyring",
		Short: "List or rotate the cluster secrets",
		Long: `List or rotate the cluster secrets without downtime. Secrets are identified by their fingerprints.

A rotation has three steps: install the new secret, use it, and remove the old one. Each node records every step in
its secret file. A step that would lock a node out, now or after a restart, is rejected.
On the embedded store, install and remove wait until each member has restarted, about 5 s per member.`,
		Example: `  klatch keyring list
  head -c 32 /dev/urandom | base64 | klatch keyring install -
  klatch keyring use 1f0c9a
  klatch keyring remove 77be02`,
	}, newKeyringList(), newKeyringInstall(),
		newKeyringStep("use", "Make an installed secret the primary one on all nodes"),
		newKeyringStep("remove", "Remove an unused secret from all nodes"))
}

func newKeyringList() *cobra.Command {
	var client cli.Client
	return client.Command(&cobra.Command{
		Use:     "list",
		Short:   "List the fingerprints of the secrets on all nodes",
		Example: "  klatch keyring list\n  klatch keyring list -o json",
		Args:    cli.NoArguments,
	}, func(ctx context.Context, _ []string) error {
		var ring keyringResponse
		text, err := client.Get(ctx, "/v1/keyring", &ring)
		if err != nil {
			return err
		}
		return printKeyring(&client, text, ring)
	})
}

func newKeyringInstall() *cobra.Command {
	var client cli.Client
	cmd := &cobra.Command{
		Use:     "install FILE",
		Short:   "Install an additional secret on all nodes; - reads standard input",
		Example: "  (umask 077; head -c 32 /dev/urandom | base64 > new.secret)\n  klatch keyring install new.secret",
		Args:    cli.Arguments(1, 1),
	}
	return client.Command(cmd, func(ctx context.Context, args []string) error {
		if !private(&client) {
			return cli.Usagef("--admin %s would carry the secret over the network in clear text: use https, "+
				"or run this on the node's own machine", client.Base)
		}
		text, err := readSecret(args[0], cmd.InOrStdin())
		if err != nil {
			return err
		}
		return rotate(ctx, &client, "install", map[string]any{"secret": text})
	})
}

// private reports whether requests to the node use TLS or loopback, and so can safely carry a secret.
func private(c *cli.Client) bool {
	u, err := url.Parse(c.Base)
	return err == nil && (u.Scheme == "https" || config.IsLoopback(u.Hostname()))
}

// readSecret reads a secret from a file, or from stdin if path is "-". Secrets are never passed as arguments, which are
// visible to all local users.
func readSecret(path string, stdin io.Reader) (string, error) {
	if path == "-" {
		text, err := io.ReadAll(io.LimitReader(stdin, 4096))
		return strings.TrimSpace(string(text)), err
	}
	lines, err := secret.ReadLines(path)
	if err != nil {
		return "", err
	}
	return lines[0], nil
}

func newKeyringStep(step, short string) *cobra.Command {
	var client cli.Client
	return client.Command(&cobra.Command{
		Use:     step + " FINGERPRINT",
		Short:   short,
		Example: "  klatch keyring " + step + " 1f0c9a",
		Args:    cli.Arguments(1, 1),
	}, func(ctx context.Context, args []string) error {
		return rotate(ctx, &client, step, map[string]any{"fingerprint": args[0]})
	})
}

// restartTimeout bounds the wait for the embedded store's rolling restart, one member every 5 s.
const restartTimeout = 2 * time.Minute

// keyringResponse is the response body of GET /v1/keyring and of the rotation steps.
type keyringResponse struct{ Nodes []keyring.Node }

// rotate performs a rotation step, prints the response, and waits for the step to take effect in the store.
func rotate(ctx context.Context, c *cli.Client, step string, body any) error {
	var ring keyringResponse
	text, err := c.Call(ctx, http.MethodPost, "/v1/keyring/"+step, body, &ring)
	if err != nil {
		return err
	}
	if err := printKeyring(c, text, ring); err != nil {
		return err
	}
	for began := time.Now(); ; {
		i := slices.IndexFunc(ring.Nodes, func(n keyring.Node) bool { return n.Restarting })
		if i < 0 {
			return nil
		}
		if time.Since(began) > restartTimeout {
			return fmt.Errorf("the step is saved, but the store on %s has not restarted with it: check klatch status",
				ring.Nodes[i].Name)
		}
		if err := clock.Sleep(ctx, 500*time.Millisecond); err != nil {
			return err
		}
		ring.Nodes = nil // decoding into the old elements would keep the fields that the response omits
		if _, err := c.Get(ctx, "/v1/keyring", &ring); err != nil {
			return err
		}
	}
}

// printKeyring prints the fingerprints of the secrets that each node accepts. It returns an error if any node reports a
// keyring problem.
func printKeyring(c *cli.Client, text []byte, ring keyringResponse) error {
	err := c.Print(text, func(w io.Writer) {
		fmt.Fprintln(w, "NODE\tUSES\tACCEPTS ALSO\tPROBLEM")
		for _, n := range ring.Nodes {
			primary := min(1, len(n.Secrets))
			fmt.Fprintf(w, "%s\t%s\t%s\t%s\n",
				n.Name, cli.OrDash(n.Secrets[:primary]), cli.OrDash(n.Secrets[primary:]), cmp.Or(n.Problem, "-"))
		}
	})
	if err == nil && slices.ContainsFunc(ring.Nodes, func(n keyring.Node) bool { return n.Problem != "" }) {
		return errors.New("some nodes report problems; see above")
	}
	return err
}
