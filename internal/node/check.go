package node

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"syscall"

	"klatch/internal/config"
)

// Check returns an error that names everything in the configuration that would keep a node from starting, with the files that it
// names. It changes nothing.
func Check(c *config.Config, servers Servers) error {
	return config.Invalid(slices.DeleteFunc(
		slices.Concat(c.Problems(), servers.Check(c), fileProblems(c)), func(err error) bool { return err == nil }))
}

// fileProblems reads the files that the node itself needs. The result may contain nil errors.
func fileProblems(c *config.Config) []error {
	_, err := c.ReadStorePassword()
	all := []error{err}
	_, err = c.StoreKeys()
	all = append(all, err)
	if file := c.SecretPath(); file != "" {
		_, err := file.Load()
		if others := c.Others(); errors.Is(err, fs.ErrNotExist) && len(others) > 0 && !c.Peered() && !slices.ContainsFunc(others, config.IsLoopback) {
			err = missingSecret(file, others, "start the first one without --join")
		}
		// The first node makes the file, and others on its machine wait for it, as all nodes do that keep the data themselves. If its directory is a file, the store says so better.
		if err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, syscall.ENOTDIR) {
			all = append(all, fmt.Errorf("the secret of the cluster: %w", err))
		}
	}
	return all
}
