package node

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"syscall"

	"klatch/internal/config"
)

// Check validates the configuration and the files that it references, and returns an error listing everything that
// would prevent a node from starting. It has no side effects.
func Check(c *config.Config, servers Servers) error {
	return config.Invalid(slices.DeleteFunc(
		slices.Concat(c.Problems(), servers.Check(c), fileProblems(c)), func(err error) bool { return err == nil }))
}

// fileProblems checks the files that the node itself needs. The result may contain nil errors.
func fileProblems(c *config.Config) []error {
	_, err := c.ReadStorePassword()
	all := []error{err}
	_, err = c.StoreKeys()
	all = append(all, err)
	if file := c.SecretPath(); file != "" {
		_, err := file.Load()
		if others := c.Others(); errors.Is(err, fs.ErrNotExist) && len(others) > 0 && !c.Peered() &&
			!slices.ContainsFunc(others, config.IsLoopback) {
			err = missingSecret(file, others, "start the first one without --join")
		}
		// A missing file is fine: the first node creates it, and nodes on the same host or with embedded storage wait
		// for it. For ENOTDIR, the store reports a clearer error.
		if err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, syscall.ENOTDIR) {
			all = append(all, fmt.Errorf("cluster secret: %w", err))
		}
	}
	return all
}
