package cli

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"klatch/internal/config"
)

// AddStoreFlags adds the flags of a command that opens a store directly. It locates the store as klatch serve does.
func AddStoreFlags(cmd *cobra.Command) *cobra.Command {
	AddSomeSettings(cmd, "store.url", "store.user", "store.password-file", "store.key-file", "secret-file")
	AddConfigFlag(cmd)
	return cmd
}

// NodesConfig is like ReadConfig, for commands that modify the store of running nodes and create it if missing. It
// rejects the default store outside a node's working directory, where the command would succeed with no effect.
func NodesConfig(cmd *cobra.Command, schema config.Schema) (config.Config, error) {
	cfg, texts, err := ReadConfigTexts(cmd, schema)
	if err != nil || texts["store.url"] != "" {
		return cfg, err
	}
	if _, err := os.Stat(filepath.Dir(strings.TrimPrefix(cfg.Store, "sqlite:"))); errors.Is(err, fs.ErrNotExist) {
		return cfg, Usagef("no node uses the default store %s in this directory: "+
			"add the --store or the --config of the nodes", cfg.Store)
	}
	return cfg, nil
}
