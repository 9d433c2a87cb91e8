package main

import (
	"context"
	"errors"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"go.uber.org/zap"

	"klatch/internal/node"
	"klatch/store"
)

// oneStore has the settings of a command that opens a store by itself. It finds the store as klatch serve does.
type oneStore struct{ configPath string }

func (o *oneStore) addFlags(flags *pflag.FlagSet) {
	addSomeSettings(flags, "store", "store-user", "store-password-file", "store-key-file", "secret-file")
	flags.StringVar(&o.configPath, "config", "", "YAML `file` with settings")
}

func (o *oneStore) config(flags *pflag.FlagSet) (node.Config, error) {
	config, _, err := readConfig(flags, o.configPath)
	return config, err
}

// twoStores has the settings of a command that opens two stores. The arguments are their URLs.
type twoStores struct {
	oneStore
	user, passwordFile string // of the second store
}

func (t *twoStores) addFlags(flags *pflag.FlagSet) {
	t.oneStore.addFlags(flags)
	_ = flags.MarkHidden("store") // the arguments name the stores
	flags.StringVar(&t.user, "to-user", "", "`user` of TO, if it differs from --store-user")
	flags.StringVar(&t.passwordFile, "to-password-file", "", "`file` with the password of TO, if it differs from the one of FROM")
}

// open opens both stores. The first one must exist.
func (t *twoStores) open(cmd *cobra.Command, urls []string, second func(context.Context, node.Config, *zap.Logger) (store.Conn, error)) (from, to store.Conn, err error) {
	config, err := t.config(cmd.Flags())
	if err != nil {
		return nil, nil, err
	}
	config.Store = urls[0]
	if from, err = node.OpenExistingStore(cmd.Context(), config, zap.NewNop()); err != nil {
		return nil, nil, err
	}
	config.Store = urls[1]
	if t.user != "" {
		config.StoreUser = t.user
	}
	if t.passwordFile != "" {
		config.StorePassword, config.StorePasswordFile = "", t.passwordFile
	}
	if to, err = second(cmd.Context(), config, zap.NewNop()); err != nil {
		return nil, nil, errors.Join(err, from.Close())
	}
	return from, to, nil
}
