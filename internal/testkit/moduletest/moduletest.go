// Package moduletest runs a node with one module, and that module's commands, in tests.
package moduletest

import (
	"bytes"
	"cmp"
	"log/slog"
	"maps"
	"slices"
	"testing"

	"github.com/spf13/cobra"

	"klatch"
	"klatch/internal/cli"
	"klatch/internal/module"
	"klatch/server"
)

// Node is a running node with a module.
type Node struct {
	*klatch.Node
	Server *server.Server

	t      testing.TB
	module server.Module
}

// Start opens a node with m, and closes it when the test ends. Unless cfg says otherwise, the node is named n1, keeps
// its records in memory, logs nothing, and has its admin listener on a free port.
func Start(t testing.TB, m server.Module, cfg klatch.Config) *Node {
	t.Helper()
	servers := server.New(server.Options{Modules: []server.Module{m}})
	settings := map[string]string{"admin": "127.0.0.1:0"}
	maps.Copy(settings, cfg.Settings)
	cfg.Servers = servers
	cfg.Settings = settings
	cfg.Name = cmp.Or(cfg.Name, "n1")
	cfg.Store = cmp.Or(cfg.Store, "memory:")
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	cfg.Application = "default"
	opened, err := klatch.Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = opened.Close() }) // a test of the shutdown calls Close itself
	return &Node{Node: opened, Server: servers, t: t, module: m}
}

// Address returns the host and port of a listener.
func (n *Node) Address(listener string) string { return n.Server.Address(listener) }

// Run is like the function [Run], for a command that calls the node's admin API.
func (n *Node) Run(args ...string) (string, error) {
	return Run(n.t, n.module, append(slices.Clone(args), "--admin", n.Address("admin"))...)
}

// Run runs one of the commands of m, and returns its standard output.
func Run(t testing.TB, m server.Module, args ...string) (string, error) {
	root := cli.Parent(&cobra.Command{Use: "klatch", SilenceErrors: true, SilenceUsage: true})
	set := module.NewSet([]server.Module{m})
	for commander := range module.Each[cli.Commander](set) {
		root.AddCommand(commander.Commands(set.Schema())...)
	}
	cli.RejectRepeatedFlags(root)
	var out bytes.Buffer
	root.SetOut(&out)
	root.SetErr(t.Output())
	root.SetArgs(args)
	err := root.ExecuteContext(t.Context())
	return out.String(), err
}
