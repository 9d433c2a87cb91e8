package demo

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"klatch/internal/sys/secret"
	"klatch/store/embedded"
)

// peered is the URL with which the nodes of a demo keep the data themselves. Each has a directory of its own.
const peered = "cluster:"

// nodeDir returns the directory for the store and the secret of a node.
func nodeDir(opts Options, dir, node string) string {
	if opts.Store == peered {
		return filepath.Join(dir, node)
	}
	return dir
}

// storeURL returns the URL of a node's store.
func storeURL(opts Options, dir, node string) string {
	switch opts.Store {
	case "":
		return "sqlite:" + filepath.Join(dir, "klatch.db")
	case peered:
		return peered + nodeDir(opts, dir, node)
	default:
		return opts.Store
	}
}

// found makes what the nodes need before the first of them starts.
func found(opts Options, dir string) error {
	if opts.Store == peered {
		_, err := embedded.Bootstrap(nodeDir(opts, dir, nodeName(1)), "")
		return err
	}
	_, err := secret.File(secretPath(dir)).Make()
	return err
}

// shareSecret copies the secret of the first node to another one, as an operator does it between machines.
func shareSecret(opts Options, dir, node string) error {
	from, to := secretPath(nodeDir(opts, dir, nodeName(1))), secretPath(nodeDir(opts, dir, node))
	if from == to {
		return nil
	}
	text, err := os.ReadFile(from)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(to), 0o700); err != nil {
		return err
	}
	return os.WriteFile(to, text, 0o600)
}

// secretPath returns the file with the secret of the cluster.
func secretPath(nodeDir string) string { return filepath.Join(nodeDir, secret.FileName) }

func nodeName(number int) string { return fmt.Sprintf("n%d", number) }

// checkStore refuses a directory in the URL, because each node needs its own.
func checkStore(url string) error {
	if url != peered && strings.HasPrefix(url, peered) {
		return fmt.Errorf("%w: --store %s: use --store cluster: and --dir %s", ErrOptions, url, strings.TrimPrefix(url, peered))
	}
	return nil
}
