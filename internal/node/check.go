package node

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"syscall"

	"go.uber.org/zap"

	"klatch/internal/config"
	"klatch/internal/secret"
	"klatch/internal/server/access"
)

// Check returns an error that names everything in the configuration that would keep a node from starting, with the files that it
// names. It changes nothing.
func Check(c *config.Config) error { return config.Invalid(append(c.Problems(), fileProblems(c)...)) }

// fileProblems returns an error for each setting whose files cannot be used.
func fileProblems(c *config.Config) []error {
	var files reloader
	var all []error
	if len(c.TLSCert) == len(c.TLSKey) { // else it is a problem already
		all = append(all, new(transport).watch(c, &files))
	}
	if c.APITokens != "" {
		all = append(all, files.add("api-tokens", func(texts [][]byte) error {
			tokens, err := access.ParseTokens(texts[0])
			if err != nil {
				return err
			}
			return access.NewGuard(zap.NewNop()).SetTokens(tokens)
		}, file{c.APITokens, secret.ReadFile}))
	}
	_, err := c.ReadStorePassword()
	all = append(all, err)
	_, err = c.StoreKeys()
	all = append(all, err)
	_, err = readLogins(&c.Changes)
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
	return slices.DeleteFunc(all, func(err error) bool { return err == nil })
}
