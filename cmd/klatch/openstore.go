package main

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"klatch/internal/config"
)

// addStoreFlags adds the flags of a command that opens a store directly. It locates the store as klatch serve does.
func addStoreFlags(cmd *cobra.Command) *cobra.Command {
	addSomeSettings(cmd, "store.url", "store.user", "store.password-file", "store.key-file", "secret-file")
	addConfigFlag(cmd)
	return cmd
}

// nodesConfig is like readConfig, for commands that modify the store of running nodes and create it if missing. It
// rejects the default store outside a node's working directory, where the command would succeed with no effect.
func nodesConfig(cmd *cobra.Command) (config.Config, error) {
	cfg, texts, err := readConfigTexts(cmd)
	if err != nil || texts["store.url"] != "" {
		return cfg, err
	}
	if _, err := os.Stat(filepath.Dir(strings.TrimPrefix(cfg.Store, "sqlite:"))); errors.Is(err, fs.ErrNotExist) {
		return cfg, usagef("no node uses the default store %s in this directory: "+
			"add the --store or the --config of the nodes", cfg.Store)
	}
	return cfg, nil
}
