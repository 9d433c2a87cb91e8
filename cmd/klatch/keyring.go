package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"klatch/internal/membership/keyring"
	"klatch/internal/sys/clock"
	"klatch/internal/sys/secret"
)

func newKeyring() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "keyring",
		Short: "List or rotate the cluster secrets",
		Long: `List or rotate the cluster secrets without downtime. Secrets are identified by their fingerprints.

A rotation has three steps: install the new secret, use it, and remove the old one. Each node records every step in
its secret file. A step that would lock a node out, now or after a restart, is rejected.
On a cluster: store, install and remove wait until each member has restarted, about 5 s per member.`,
		Example: `  klatch keyring list
  head -c 32 /dev/urandom | base64 | klatch keyring install -
  klatch keyring use 1f0c9a
  klatch keyring remove 77be02`,
		Args: noArguments,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(newKeyringList(), newKeyringInstall(),
		newKeyringStep("use", "Make an installed secret the primary one on all nodes"),
		newKeyringStep("remove", "Remove an unused secret from all nodes"))
	return cmd
}

func newKeyringList() *cobra.Command {
	var client nodeClient
	cmd := &cobra.Command{
		Use:     "list",
		Short:   "List the fingerprints of the secrets on all nodes",
		Example: "  klatch keyring list\n  klatch keyring list -o json",
		Args:    noArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			text, err := client.call(cmd.Context(), http.MethodGet, "/v1/keyring", nil)
			if err != nil {
				return err
			}
			return client.printKeyring(text)
		},
	}
	addClientFlags(cmd, &client)
	return cmd
}

func newKeyringInstall() *cobra.Command {
	var client nodeClient
	cmd := &cobra.Command{
		Use:     "install FILE",
		Short:   "Install an additional secret on all nodes; - reads standard input",
		Example: "  (umask 077; head -c 32 /dev/urandom | base64 > new.secret)\n  klatch keyring install new.secret",
		Args:    arguments(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if !client.private() {
				return usageError{
					fmt.Errorf("--admin %s would carry the secret over the network in clear text: use https, "+
						"or run this on the node's own machine", client.base),
				}
			}
			text, err := readSecret(args[0], cmd.InOrStdin())
			if err != nil {
				return err
			}
			result, err := client.call(cmd.Context(), http.MethodPost, "/v1/keyring/install",
				map[string]any{"secret": text})
			if err != nil {
				return err
			}
			return client.finishKeyringStep(cmd.Context(), result)
		},
	}
	addClientFlags(cmd, &client)
	return cmd
}

// private reports whether requests to the node use TLS or loopback, and so can safely carry a secret.
func (c *nodeClient) private() bool {
	u, err := url.Parse(c.base)
	if err != nil {
		return false
	}
	ip := net.ParseIP(u.Hostname())
	return u.Scheme == "https" || u.Hostname() == "localhost" || ip != nil && ip.IsLoopback()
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
	var client nodeClient
	cmd := &cobra.Command{
		Use:     step + " FINGERPRINT",
		Short:   short,
		Example: "  klatch keyring " + step + " 1f0c9a",
		Args:    arguments(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			text, err := client.call(cmd.Context(), http.MethodPost, "/v1/keyring/"+step,
				map[string]any{"fingerprint": args[0]})
			if err != nil {
				return err
			}
			return client.finishKeyringStep(cmd.Context(), text)
		},
	}
	addClientFlags(cmd, &client)
	return cmd
}

// restartTimeout bounds the wait for the embedded store's rolling restart, one member every 5 s.
const restartTimeout = 2 * time.Minute

// finishKeyringStep prints the response to a rotation step and waits for the step to take effect in the store.
func (c *nodeClient) finishKeyringStep(ctx context.Context, text []byte) error {
	if err := c.printKeyring(text); err != nil {
		return err
	}
	for began := time.Now(); ; {
		var response struct{ Nodes []keyring.Node }
		if err := json.Unmarshal(text, &response); err != nil {
			return err
		}
		i := slices.IndexFunc(response.Nodes, func(n keyring.Node) bool { return n.Restarting })
		if i < 0 {
			return nil
		}
		if time.Since(began) > restartTimeout {
			return fmt.Errorf("the step is saved, but the store on %s has not restarted with it: check klatch status",
				response.Nodes[i].Name)
		}
		err := clock.Sleep(ctx, 500*time.Millisecond)
		if err == nil {
			text, err = c.call(ctx, http.MethodGet, "/v1/keyring", nil)
		}
		if err != nil {
			return err
		}
	}
}

// printKeyring prints the fingerprints of the secrets that each node accepts. It returns an error if any node reports a
// keyring problem.
func (c *nodeClient) printKeyring(text []byte) error {
	var result struct {
		Nodes []struct {
			Name           string
			Secrets, Saved []string
			Problem        string
		}
	}
	if err := json.Unmarshal(text, &result); err != nil {
		return fmt.Errorf("unexpected response from %s: %w", c.base, err)
	}
	troubled := 0
	err := c.print(text, func(w io.Writer) error {
		fmt.Fprintln(w, "NODE\tUSES\tACCEPTS ALSO\tPROBLEM")
		for _, n := range result.Nodes {
			uses, accepts := "-", "-"
			if len(n.Secrets) > 0 {
				uses = n.Secrets[0]
			}
			if len(n.Secrets) > 1 {
				accepts = strings.Join(n.Secrets[1:], " ")
			}
			problem := n.Problem
			if problem == "" {
				problem = "-"
			}
			fmt.Fprintf(w, "%s\t%s\t%s\t%s\n", n.Name, uses, accepts, problem)
		}
		return nil
	})
	for _, n := range result.Nodes {
		if n.Problem != "" {
			troubled++
		}
	}
	if err == nil && troubled > 0 {
		err = errors.New("some nodes report problems; see above")
	}
	return err
}
