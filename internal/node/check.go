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
	_, passwordErr := c.ReadStorePassword()
	_, keysErr := c.StoreKeys()
	files := []error{passwordErr, keysErr, checkSecretFile(c)}
	return config.Invalid(slices.Concat(c.Problems(), servers.Check(c), files)...)
}

// checkSecretFile returns an error if the node could neither load nor obtain the cluster secret.
func checkSecretFile(c *config.Config) error {
	file := c.SecretPath()
	if file == "" {
		return nil
	}
	_, err := file.Load()
	if others := c.Others(); errors.Is(err, fs.ErrNotExist) && len(others) > 0 && !c.Peered() &&
		!slices.ContainsFunc(others, config.IsLoopback) {
		err = missingSecret(file, others, "start the first one without "+c.Ref("join"))
	}
	// A missing file is fine: the first node creates it, and nodes on the same host or with the embedded store wait for
	// it. For ENOTDIR, the store reports a clearer error.
	if err == nil || errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) {
		return nil
	}
	return fmt.Errorf("cluster secret: %w", err)
}
