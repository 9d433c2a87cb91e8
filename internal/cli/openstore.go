package cli

import (
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/spf13/cobra"
	"go.uber.org/zap"

	"klatch/internal/admin"
	"klatch/internal/config"
	"klatch/internal/membership/identity"
	"klatch/internal/node"
	"klatch/internal/platform/terminal"
)

// StoreTarget selects the store of a klatch store command: the one that the operator has named, or else the one that
// the node at --admin uses. The default of klatch serve never applies, because it depends on the working directory.
type StoreTarget struct {
	Client
	Schema config.Schema

	cmd *cobra.Command
}

// Command is like [Client.Command], and adds the flags that name a store.
func (t *StoreTarget) Command(cmd *cobra.Command, run Action) *cobra.Command {
	t.cmd = cmd
	cmd.Long += "\n\nThe store is the one that --store, KLATCH_STORE or --config names, " +
		"or else that of the node at --admin."
	AddSomeSettings(cmd, "store.url", "store.user", "store.password-file", "store.key-file", "secret-file")
	AddConfigFlag(cmd)
	return t.Client.Command(cmd, func(ctx context.Context, args []string) error {
		if cmd.Flags().Changed("admin") && t.Named() {
			return Usagef("--admin selects the store of a node, and --store or --config names one: use only one way")
		}
		return run(ctx, args)
	})
}

// Named reports whether the operator has named a store instead of a node. Flags override the environment.
func (t *StoreTarget) Named() bool {
	flags := t.cmd.Flags()
	inEnvironment := os.Getenv(variable("store")) != "" || os.Getenv(variable("store.url")) != ""
	return flags.Changed("store") || flags.Changed("config") || inEnvironment && !flags.Changed("admin")
}

// Config returns the settings with which to open the store. Afterwards, the command's flags name a node's store too.
func (t *StoreTarget) Config(ctx context.Context) (config.Config, error) {
	if t.Named() {
		return t.readConfig()
	}
	var used admin.Store
	if _, err := t.Get(ctx, "/v1/store", &used); err != nil {
		return config.Config{}, fmt.Errorf("neither --store nor --config names a store, and %w", err)
	}
	cfg, err := t.follow(ctx, used)
	if err != nil && !errors.Is(err, errInMemory) {
		err = fmt.Errorf("cannot open the store of the node at %s: %w. On the node's host and as its user, "+
			"run the command without --admin and with %s", t.Base, err, terminal.Escape(used.ShellFlags()))
	}
	return cfg, err
}

var errInMemory = Usagef("the store memory: exists only inside its node, so this command cannot open it")

func (t *StoreTarget) readConfig() (config.Config, error) {
	cfg, texts, err := ReadConfigTexts(t.cmd, t.Schema)
	if err != nil {
		return cfg, err
	}
	if texts["store.url"] == "" {
		return cfg, Usagef("the settings have no store.url: add --store")
	}
	if dir, local := cfg.StoreDir(); local && dir == "" {
		return cfg, errInMemory
	}
	return cfg, nil
}

// follow sets the flags for a node's store, and verifies that they lead to that store. The node may run on another
// host or in a container, where the same path is another store.
func (t *StoreTarget) follow(ctx context.Context, used admin.Store) (config.Config, error) {
	// Whoever listens at the admin address must not be able to have a local file sent to a server as its password.
	if _, local := (&config.Config{Store: used.URL}).StoreDir(); !local {
		return config.Config{}, errors.New("a database server gets a password only if you name it")
	}
	if used.ID == "" {
		return config.Config{}, errors.New("the node cannot read it")
	}
	for name, value := range used.Flags {
		if t.cmd.Flags().Changed(name) {
			continue
		}
		if err := t.cmd.Flags().Set(name, value); err != nil {
			return config.Config{}, err
		}
	}
	cfg, err := t.readConfig()
	if err != nil {
		return cfg, err
	}
	opened, err := node.OpenExistingStore(ctx, cfg, zap.NewNop())
	if err != nil {
		return cfg, err
	}
	id, err := identity.Read(ctx, opened)
	if err == nil && id != used.ID {
		err = errors.New("its path leads to another store here")
	}
	return cfg, errors.Join(err, opened.Close())
}
