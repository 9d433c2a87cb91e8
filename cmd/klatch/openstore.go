package main

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"
	"go.uber.org/zap"

	"klatch/internal/config"
	"klatch/internal/node"
	"klatch/store"
)

// addStoreFlags adds the flags of a command that opens a store directly. It locates the store as klatch serve does.
func addStoreFlags(cmd *cobra.Command) *cobra.Command {
	addSomeSettings(cmd, "store", "store-user", "store-password-file", "store-key-file", "secret-file")
	addConfigFlag(cmd)
	return cmd
}

// nodesConfig is like readConfig, for commands that modify the store of running nodes and create it if missing. It
// rejects the default store outside a node's working directory, where the command would succeed with no effect.
func nodesConfig(cmd *cobra.Command) (config.Config, error) {
	cfg, texts, err := readConfigTexts(cmd)
	if err != nil || texts["store"] != "" {
		return cfg, err
	}
	if _, err := os.Stat(filepath.Dir(strings.TrimPrefix(cfg.Store, "sqlite:"))); errors.Is(err, fs.ErrNotExist) {
		return cfg, usagef("no node uses the default store %s in this directory: "+
			"add the --store or the --config of the nodes", cfg.Store)
	}
	return cfg, nil
}

// twoStores holds the flags of a command that opens two stores, given by URL as arguments.
type twoStores struct {
	user, passwordFile string // for the second store
}

func (t *twoStores) addFlags(cmd *cobra.Command) {
	flags := addStoreFlags(cmd).Flags()
	_ = flags.MarkHidden("store") // the arguments name the stores
	flags.StringVar(&t.user, "to-user", "", "`user` of TO, if it differs from --store-user")
	flags.StringVar(&t.passwordFile, "to-password-file", "",
		"`file` with the password of TO, if it differs from the one of FROM")
}

// open opens both stores. The first one must exist.
func (t *twoStores) open(
	cmd *cobra.Command, urls []string, second func(context.Context, config.Config, *zap.Logger) (store.Conn, error),
) (from, to store.Conn, err error) {
	cfg, err := readConfig(cmd)
	if err != nil {
		return nil, nil, err
	}
	cfg.Store = urls[0]
	if from, err = node.OpenExistingStore(cmd.Context(), cfg, zap.NewNop()); err != nil {
		return nil, nil, err
	}
	cfg.Store = urls[1]
	if t.user != "" {
		cfg.StoreUser = t.user
	}
	if t.passwordFile != "" {
		cfg.StorePassword, cfg.StorePasswordFile = "", t.passwordFile
	}
	if to, err = second(cmd.Context(), cfg, zap.NewNop()); err != nil {
		return nil, nil, errors.Join(err, from.Close())
	}
	return from, to, nil
}
