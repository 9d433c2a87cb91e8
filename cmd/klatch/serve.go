package main

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"klatch/demo"
	"klatch/internal/cli"
	"klatch/internal/config"
	"klatch/internal/node"
	"klatch/internal/platform"
	"klatch/internal/telemetry/output"
	"klatch/server"
	"klatch/store"
	_ "klatch/store/couchbase"
	_ "klatch/store/embedded"
	_ "klatch/store/etcd"
	_ "klatch/store/postgres"
)

func newServe(servers server.Options) *cobra.Command {
	servers.Modules = modules()
	var printConfig bool
	cmd := &cobra.Command{
		Use:   "serve",
		Short: "Run one node",
		Long: `Run one node. SIGTERM or SIGINT shuts it down gracefully. SIGHUP reloads certificates, secrets and rules.
Flags (--store.user) override environment variables (KLATCH_STORE_USER), which override the file (store.user).`,
		Example: `  klatch serve
  klatch serve --name n3 --join web1,web2 --config /etc/klatch.yaml
  KLATCH_STORE_USER=klatch KLATCH_STORE_PASSWORD=… klatch serve --store postgres://db1/shop   # on every host`,
		Args: cli.NoArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			cfg, texts, err := cli.ReadConfigTexts(cmd, schema())
			if err != nil {
				return err
			}
			if printConfig {
				texts["name"] = cfg.Name
				texts["store.url"] = store.Redact(cfg.Store)
				texts["gossip"] = cfg.Gossip
				return cli.WriteConfig(schema(), cmd.OutOrStdout(), texts)
			}
			return serveProcess(cmd.Context(), cfg, servers, func() {})
		},
	}
	cmd.Flags().BoolVar(&printConfig, "print-config", false, "print the merged settings and exit")
	return cli.AddAllSettings(schema(), cmd)
}

// serveProcess sets this process up for a node, and runs that until ctx is done. It calls settled once there is no
// point in waiting for the node: it is ready, or its store is down, or it has been joining for maxSettle.
func serveProcess(ctx context.Context, cfg config.Config, servers server.Options, settled func()) error {
	if err := bypassProxyForPeers(&cfg); err != nil {
		return err
	}
	limitMemory(&cfg)
	paceCollector(ctx)
	signal.Ignore(syscall.SIGPIPE) // a closed log pipe must not kill the node
	cfg.LiveLogLevel = new(zap.NewAtomicLevelAt(cfg.LogLevel))
	logger, out := newLogger(os.Stderr, cfg.LiveLogLevel, cfg.LogFormat)
	defer out.Flush(maxFlush)
	logger = logger.With(zap.String("node", cfg.Name))
	captureCouchbaseLog(logger)
	if err := platform.SetTimerSlack(timerSlack); err != nil {
		logger.Debug("keeping the default timer slack", zap.Error(err))
	}
	traces, err := newTraces(ctx, cfg.Name, logger)
	if err != nil {
		return err
	}
	if traces != nil {
		cfg.Traces = traces
		defer flushTraces(traces, logger)
	}
	access := output.New(os.Stdout, nil)
	defer access.Flush(maxFlush)
	cfg.Access = access
	return serve(ctx, cfg, servers, settled, logger)
}

// maxSettle is longer than a node takes to join its cluster, unless something is wrong.
const maxSettle = 5 * time.Second

// timerSlack is how late a timer may fire. Whenever a request wakes the node, the Go runtime's monitor thread resumes
// sleeping for 20 µs at a time, which caused half of a lightly loaded node's wake-ups. Network I/O is not delayed.
const timerSlack = time.Millisecond

func serve(ctx context.Context, cfg config.Config, servers server.Options, settled func(), logger *zap.Logger) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if err := demo.WatchParent(os.Getenv, cancel); err != nil {
		return err
	}
	hangups := make(chan os.Signal, 1)
	signal.Notify(hangups, syscall.SIGHUP)
	manager := newSystemd(logger)
	defer time.AfterFunc(maxStart, manager.started).Stop()
	context.AfterFunc(ctx, manager.stopping)
	defer manager.stopping() // the node may stop on its own, or before AfterFunc runs
	settled = sync.OnceFunc(settled)
	defer time.AfterFunc(maxSettle, settled).Stop()
	for again := true; again; {
		var err error
		if again, err = runNode(ctx, cfg, server.New(servers), hangups, manager, settled, logger); err != nil {
			return err
		}
		cfg.StoreReplaced = again
	}
	logger.Info("stopped")
	return nil
}

// runNode runs a node until it stops, reloading its files on each SIGHUP. It reports whether the store was replaced. A
// node's in-memory state is tied to one store, so the caller must then start a new node.
func runNode(
	ctx context.Context, cfg config.Config, servers *server.Server,
	hangups <-chan os.Signal, manager *systemd, settled func(), logger *zap.Logger,
) (again bool, err error) {
	n, err := node.Start(ctx, cfg, node.ServersOf(servers), release, logger)
	if errors.Is(err, context.Canceled) && ctx.Err() != nil {
		return false, nil // stopped while waiting for its secret or store
	}
	if err != nil {
		return false, err
	}
	logURLs(logger, &cfg, n.Address)
	if n.ID() == "" { // it has not reached its store
		settled()
	}
	ended := make(chan struct{})
	defer close(ended)
	go func() {
		unready := time.NewTicker(10 * time.Millisecond)
		defer unready.Stop()
		for replaced := n.StoreReplaced(); ; {
			select {
			case <-unready.C:
				if ready, _ := n.Ready(); ready {
					unready.Stop()
					manager.started()
					settled()
				}
			case <-hangups:
				manager.reload(n.Reload)
			case <-replaced:
				n.Drain(false)
				replaced = nil // a closed channel would fire again
			case <-ended:
				return
			}
		}
	}()
	err = n.Run(ctx)
	select {
	case <-n.StoreReplaced():
		if ctx.Err() == nil {
			logger.Warn("restarting with the new store", zap.NamedError("not_saved_in_the_old_one", err))
			return true, nil
		}
	default:
	}
	return false, err
}

// logURLs logs the URL of each listener. address returns the bound address of a listener, or that for gossip.
func logURLs(logger *zap.Logger, cfg *config.Config, address func(key string) string) {
	titles := map[string]string{"http": "application API", "admin": "admin API", "app": "test application"}
	if hasModule("console") {
		titles["admin"] = "console and admin API"
	}
	advertised, _, _ := net.SplitHostPort(address("gossip"))
	for _, l := range cfg.ClientListeners() {
		scheme := "http"
		if l.Raw {
			scheme = l.Key
		}
		if len(cfg.TLSCert) > 0 {
			scheme += "s"
		}
		host, port, _ := net.SplitHostPort(address(l.Key))
		if net.ParseIP(host).IsUnspecified() {
			host = cmp.Or(advertised, "localhost")
		}
		logger.Info(cmp.Or(titles[l.Key], l.Key) + ": " + scheme + "://" + net.JoinHostPort(host, port))
	}
}

// newLogger returns the node's logger and its writer, which must be flushed before exit.
func newLogger(to io.Writer, level zapcore.LevelEnabler, format string) (*zap.Logger, *output.Writer) {
	config := zap.NewProductionEncoderConfig()
	config.EncodeTime = zapcore.ISO8601TimeEncoder
	encoder := zapcore.NewConsoleEncoder(config)
	if format == "json" {
		encoder = zapcore.NewJSONEncoder(config)
	}
	var logger *zap.Logger
	out := output.New(to, func(lost int) {
		// Audit lines may be among them, so this warning ignores the log level, as those lines do.
		const message = "dropped log lines because the output was blocked"
		entry := zapcore.Entry{Level: zap.WarnLevel, Time: time.Now(), Message: message}
		_ = logger.Core().Write(entry, []zap.Field{zap.Int("lines", lost)}) // out never fails
	})
	logger = zap.New(zapcore.NewCore(encoder, zapcore.AddSync(out), level), zap.ErrorOutput(zapcore.AddSync(out)))
	return logger, out
}
