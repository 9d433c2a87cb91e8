package main

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"golang.org/x/term"

	"klatch/cmd/klatch/internal/supervisor"
	"klatch/internal/access"
	"klatch/internal/cli"
	"klatch/internal/config"
	"klatch/internal/telemetry/output"
)

func newRun() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "run [flags] -- COMMAND [ARGUMENT...]",
		Short: "Run a command with a node of its own",
		Long: `Start a node, wait until it is ready, and run a command with the variables that klatch's clients read.
The command gets the terminal and the signals, and its exit status is that of klatch run. The node restarts if it fails,
and stops after the command.

The settings are those of klatch serve, with other defaults: free ports, a name of its own, --memory ` + runMemory + `,
--drain-grace 0s and --log.level warn. With PostgreSQL, etcd or Couchbase, set KLATCH_SECRET to the same random text on
all instances of one environment. KLATCH_STORE can be the application's DATABASE_URL, with its password.`,
		Example: `  klatch run --store sqlite:klatch-data/klatch.db -- node app.mjs
  klatch run --store memory: -- pytest
  KLATCH_STORE=$DATABASE_URL KLATCH_SECRET=… klatch run -- gunicorn shop.wsgi`,
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) == 0 || args[0] == "" {
				return cli.Usagef("name the command to run, as in: klatch run -- gunicorn shop.wsgi")
			}
			return nil
		},
		RunE: runCommand,
	}
	cmd.Flags().SetInterspersed(false) // the flags after the command are its own
	return cli.AddAllSettings(schema(), cmd)
}

// runCommand returns only if the command cannot be started. Otherwise it exits with the command's status.
func runCommand(cmd *cobra.Command, args []string) error {
	environment := os.Environ()
	if err := unsetApplicationVariables(); err != nil {
		return err
	}
	cfg, texts, err := readRunConfig(cmd)
	if err != nil {
		return err
	}
	path, err := supervisor.FindCommand(args[0])
	if err != nil {
		return err
	}
	self, err := os.Executable()
	if err != nil {
		return fmt.Errorf("find the klatch program: %w", err)
	}
	out := output.New(os.Stderr, nil)
	defer out.Flush(maxFlush)
	say := func(message string) { fmt.Fprintln(out, "klatch:", message) }
	node, err := prepareNode(cmd, &cfg, texts, say)
	if err != nil {
		return err
	}
	status, err := supervisor.Run(supervisor.Options{
		Command:  supervisor.Program{Path: path, Args: args, Env: withVariables(environment, node.variables)},
		Node:     supervisor.Program{Path: self, Args: nodeArguments(self, cmd.Flags()), Env: os.Environ()},
		Handover: node.handover,
		Warn:     say,
		Started: func() {
			if texts["store.url"] == "" {
				say("no store is set, so only this machine shares the sessions, in " + cfg.Store +
					"; to choose a store, set KLATCH_STORE or --store")
			}
			if node.handover.TokenFile != "" && term.IsTerminal(int(os.Stderr.Fd())) { // cron would mail it
				say("the console is at " + node.console + ", and its token in " + node.handover.TokenFile)
			}
			out.Flush(maxFlush)
		},
	})
	_ = os.Remove(node.handover.TokenFile) // usually the node has removed it
	if err != nil {
		return err
	}
	out.Flush(maxFlush)
	supervisor.Exit(status)
	return nil
}

// preparedNode has what stays the same when the node of klatch run restarts.
type preparedNode struct {
	handover  supervisor.Handover
	variables map[string]string // for the command
	console   string            // URL
}

// prepareNode binds the addresses of the node's APIs, and creates its tokens. It adds its choices to the flags of cmd.
func prepareNode(
	cmd *cobra.Command, cfg *config.Config, texts map[string]string, warn func(string),
) (node preparedNode, err error) {
	node.handover.Listeners = map[string]*os.File{}
	addresses := map[string]string{} // at which this host reaches the listeners
	for _, l := range cfg.ClientListeners() {
		if l.Key != "http" && l.Key != "admin" {
			continue
		}
		socket, address, err := bindForRun(l, texts[l.Key] == "")
		if err != nil {
			return node, err
		}
		node.handover.Listeners[l.Key] = socket
		addresses[l.Key] = address
	}
	if texts["name"] == "" && !cfg.Peered() {
		node.handover.OwnName = true
		if err := cmd.Flags().Set("name", config.NameOfPlace(addresses["http"])); err != nil {
			return node, err
		}
	}
	token, commandLine, commandErr := access.NewToken("klatch-run", "write")
	adminToken, adminLine, adminErr := access.NewToken("klatch-run-admin", "admin")
	if err := cmp.Or(commandErr, adminErr); err != nil {
		return node, err
	}
	node.handover.Tokens = commandLine + "\n" + adminLine + "\n"
	scheme, api := "http://", addresses["http"]
	if len(cfg.TLSCert) > 0 {
		scheme, api = "https://", cmp.Or(cfg.HTTPAdvertise, api) // few certificates name a loopback address
	}
	// No other node accepts the token, so the clients must not discover any.
	node.variables = map[string]string{"KLATCH_NODES": scheme + api, "KLATCH_TOKEN": token, "KLATCH_DISCOVERY": "false"}
	if admin := addresses["admin"]; admin != "" {
		node.console = scheme + admin
		if node.handover.TokenFile, err = cli.WriteRunToken(admin, adminToken); err != nil {
			warn(fmt.Sprintf("klatch status and the console get no token: %v; set TMPDIR to a writable directory", err))
		}
	}
	node.variables[cli.TokenFileEnv] = node.handover.TokenFile
	return node, nil
}

// withVariables returns an environment with other values for some variables. An empty value removes one.
func withVariables(environment []string, variables map[string]string) []string {
	environment = slices.DeleteFunc(environment, func(entry string) bool {
		name, _, _ := strings.Cut(entry, "=")
		_, replaced := variables[name]
		return replaced
	})
	for name, value := range variables {
		if value != "" {
			environment = append(environment, name+"="+value)
		}
	}
	return environment
}

// nodeArguments returns the node's command line, which repeats the flags of klatch run.
func nodeArguments(self string, flags *pflag.FlagSet) []string {
	args := []string{self, runNodeCommand}
	flags.Visit(func(f *pflag.Flag) { args = append(args, "--"+f.Name+"="+f.Value.String()) })
	return args
}
