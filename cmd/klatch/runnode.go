package main

import (
	"context"
	"crypto/rand"
	"errors"
	"os"

	"github.com/spf13/cobra"

	"klatch/cmd/klatch/internal/supervisor"
	"klatch/internal/cli"
	"klatch/internal/config"
	"klatch/internal/node"
	"klatch/server"
)

// runNodeCommand is the command with which klatch run starts its node.
const runNodeCommand = "run-node"

func newRunNode() *cobra.Command {
	return cli.AddAllSettings(schema(), &cobra.Command{
		Use:     runNodeCommand,
		Short:   "Be the node of klatch run",
		Long:    "Only klatch run starts this command.",
		Example: "  klatch run -- node app.mjs",
		Hidden:  true,
		Args:    cli.NoArguments,
		RunE:    serveUnderRun,
	})
}

func serveUnderRun(cmd *cobra.Command, _ []string) error {
	ctx, stop := context.WithCancel(context.WithoutCancel(cmd.Context()))
	defer stop()
	link, err := supervisor.Attach(stop)
	if err != nil {
		return cli.Usagef("%w", err)
	}
	defer func() {
		if ctx.Err() != nil { // otherwise another node follows
			_ = os.Remove(link.TokenFile) // there may be none
		}
	}()
	cfg, err := cli.ReadConfig(cmd, schema())
	if err != nil {
		return err
	}
	cfg.Listeners, cfg.OwnTokens, cfg.Transient = link.Listeners, link.Tokens, link.OwnName
	servers := server.Options{Modules: modules()}
	err = serveProcess(ctx, cfg, servers, link.Ready)
	if errors.Is(err, node.ErrNameTaken) && link.OwnName { // as on the clones of a virtual machine
		cfg.Name = config.NameOfPlace(rand.Text())
		err = serveProcess(ctx, cfg, servers, link.Ready)
	}
	return err
}
