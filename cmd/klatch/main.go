// Command klatch runs a node. It also provides the operator commands, a demo cluster and benchmarks.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"klatch/bench"
	"klatch/cmd/klatch/internal/supervisor"
	"klatch/demo"
	"klatch/internal/cli"
	"klatch/internal/config"
	"klatch/internal/module"
	"klatch/internal/telemetry/output"
	"klatch/server"
)

// Exit codes shared by all commands.
const (
	exitFailed = 1
	exitUsage  = 2
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	afterRepeats(ctx, stop) // after that, a second signal kills the process
	root := newRoot()
	root.SetArgs(idsLast(os.Args[1:]))
	err := root.ExecuteContext(ctx)
	err = demo.Suggest(ctx, demo.Client{}, err)
	stop()
	if err != nil {
		os.Exit(printError(err))
	}
}

// afterRepeats calls stop half a second after the first signal cancels ctx, ignoring further signals until then.
// Programs such as timeout and sudo signal both the process and its group, and the duplicate must not kill a node
// before it drains.
func afterRepeats(ctx context.Context, stop func()) {
	context.AfterFunc(ctx, func() { time.AfterFunc(500*time.Millisecond, stop) })
}

// maxFlush is how long an exiting process waits for its buffered output to be consumed.
const maxFlush = time.Second

// printError prints err and returns the exit code.
func printError(err error) int {
	if errors.Is(err, cli.ErrReported) {
		return exitFailed
	}
	out := output.New(os.Stderr, nil)
	fmt.Fprintln(out, "klatch:", err)
	out.Flush(maxFlush)
	if failed, ok := errors.AsType[*supervisor.CommandError](err); ok {
		return failed.Status
	}
	var usage cli.UsageError
	if errors.As(err, &usage) || errors.Is(err, config.ErrInvalid) {
		return exitUsage
	}
	return exitFailed
}

// outliveTerminal lets a command clean up its child processes and files when its terminal goes away. SIGHUP cancels the
// command's context, and a closed output pipe, as with head, is ignored.
func outliveTerminal(cmd *cobra.Command, _ []string) {
	signal.Ignore(syscall.SIGPIPE)
	if !signal.Ignored(syscall.SIGHUP) { // ignored under nohup
		ctx, stop := signal.NotifyContext(cmd.Context(), syscall.SIGHUP)
		afterRepeats(ctx, stop)
		cmd.SetContext(ctx)
	}
}

func newRoot() *cobra.Command {
	root := cli.Parent(&cobra.Command{
		Use:   "klatch",
		Short: "A clustered session store and shared cache for servers behind a load balancer",
		Long: `klatch gives application servers behind a load balancer shared sessions and a shared cache. All nodes
share one store, so acknowledged writes are durable. Nodes invalidate each other's caches by gossip.

Start with: klatch demo`,
		Example:       "  klatch demo\n  klatch serve --config /etc/klatch.yaml\n  klatch status",
		Version:       release,
		SilenceErrors: true,
		SilenceUsage:  true,
	})
	root.CompletionOptions.HiddenDefaultCmd = true
	root.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		if args := cmd.Flags().Args(); cmd.HasSubCommands() && len(args) > 0 {
			return cli.NoArguments(cmd, args) // the flag was meant for a command that does not exist
		}
		hint := ""
		if unknown, ok := errors.AsType[*pflag.NotExistError](err); ok {
			var known []string
			cmd.Flags().VisitAll(func(f *pflag.Flag) { known = append(known, "--"+f.Name) })
			hint = cli.DidYouMean("--"+unknown.GetSpecifiedName(), known)
		}
		return cli.Usagef("%w%s (see %s --help)", err, hint, cmd.CommandPath())
	})
	root.SetVersionTemplate(versionLine())
	root.Flags().Bool("version", false, "print the version") // declared explicitly so that cobra does not claim -v
	addGroup(root, "Run nodes",
		demo.Command(newServe, hasModule, outliveTerminal), newRun(), newInit(), newServe(server.Options{}),
		newCheck(), newRunNode())
	addGroup(root, "Monitor a cluster", newStatus(), newTimeline(), newHealth(), newLogLevel())
	addGroup(root, "Manage membership", newMembers(), newJoin(), newDrain())
	data := addGroup(root, "Manage data", newSession(), newUser(), newTenant(), newCache(), newPurge(), newStore())
	addModuleCommands(root, data)
	addGroup(root, "Manage credentials", newToken(), newKeyring())
	other := addGroup(root, "Other commands", bench.Command(release, outliveTerminal), newVersion(), newManual())
	root.SetHelpCommandGroupID(other)
	root.SetCompletionCommandGroupID(other)
	cli.RejectRepeatedFlags(root)
	return root
}

// addGroup adds commands that the help lists under a title, and returns the group's ID.
func addGroup(root *cobra.Command, title string, commands ...*cobra.Command) string {
	root.AddGroup(&cobra.Group{ID: title, Title: title + ":"})
	for _, cmd := range commands {
		cmd.GroupID = title
	}
	root.AddCommand(commands...)
	return title
}

// addModuleCommands adds the commands of all modules. The help lists new top-level commands in the given group.
func addModuleCommands(root *cobra.Command, group string) {
	for m := range module.Each[cli.Commander](module.NewSet(modules())) {
		for _, cmd := range m.Commands(schema()) {
			if existing, _, _ := root.Find([]string{cmd.Name()}); existing != root {
				existing.AddCommand(cmd.Commands()...)
				continue
			}
			cmd.GroupID = group
			root.AddCommand(cmd)
		}
	}
}

// schema returns the settings of all modules.
func schema() config.Schema { return module.NewSet(modules()).Schema() }

// hasModule reports whether the binary has the named module.
func hasModule(name string) bool {
	return slices.ContainsFunc(modules(), func(m server.Module) bool { return m.Name() == name })
}
