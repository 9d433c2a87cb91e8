package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"regexp"
	"strings"

	"github.com/spf13/cobra"

	"klatch/internal/cli"
	"klatch/internal/config"
	"klatch/internal/secret"
)

// runMemory is the default of the setting memory under klatch run, where the node shares a container.
const runMemory = "128MiB"

// anyLoopbackPort is the address of a listener whose port the system chooses.
const anyLoopbackPort = "127.0.0.1:0"

// applicationVariable matches the variables that are meant for the command, and that the node would refuse or obey:
// the properties of the Spring Boot starter, systemd's notification socket, and the name of the service in traces.
var applicationVariable = regexp.MustCompile(`^(NOTIFY_SOCKET|OTEL_SERVICE_NAME|KLATCH_(` +
	`ENABLED|IN_?MEMORY|SPRING_?SESSION|TIMEOUT|(NO_?)?LOCK_?PATHS|REQUEST_?URI_?IGNORE_?PATTERN|ROUTE|APPLICATION|` +
	`USER_?ATTRIBUTE|SAVE_?MODE|SERIAL_?FILTER|ON_?UNREADABLE|SESSION_?ATTRIBUTE_?NAME_?FILTER|SESSIONS_ENABLED|` +
	`CACHE_?SIZE|CACHE_(ENABLED|APPLICATION|EVICT_?ONLY|IGNORE_?ERRORS|TTL|MAXBYTES|CACHES))(_\w+)?)$`)

// unsetApplicationVariables leaves this process with the node's environment.
func unsetApplicationVariables() error {
	for _, entry := range os.Environ() {
		if name, _, _ := strings.Cut(entry, "="); applicationVariable.MatchString(name) {
			if err := os.Unsetenv(name); err != nil {
				return err
			}
		}
	}
	return nil
}

// readRunConfig returns the node's configuration, and the settings that the user has given. It adds the defaults of
// klatch run to the flags of cmd.
func readRunConfig(cmd *cobra.Command) (config.Config, map[string]string, error) {
	cfg, texts, err := cli.ReadConfigTexts(cmd, schema())
	if err != nil {
		return cfg, nil, err
	}
	if err := config.Invalid(runProblems(cmd, &cfg)...); err != nil {
		return cfg, nil, err
	}
	// The clients call no other node, so a grace period would only delay the exit.
	defaults := map[string]string{"memory": runMemory, "drain-grace": "0s", "log.level": "warn"}
	for _, l := range cfg.ClientListeners() {
		if l.API {
			defaults[l.Key] = anyLoopbackPort
		}
	}
	if cfg.Gossip == config.Default().Gossip && !cfg.Peered() { // a member of the embedded store keeps its address
		defaults["gossip"] = anyLoopbackPort
	}
	for key, value := range defaults {
		if strings.TrimSpace(texts[key]) != "" {
			continue
		}
		if err := cmd.Flags().Set(key, value); err != nil {
			return cfg, nil, err
		}
	}
	cfg, err = cli.ReadConfig(cmd, schema())
	return cfg, texts, err
}

// runProblems returns the errors in settings that klatch serve would accept.
func runProblems(cmd *cobra.Command, cfg *config.Config) (problems []error) {
	if cfg.HTTP == "" {
		problems = append(problems, errors.New("--http is empty, but the command needs that listener: leave it out"))
	}
	if cmd.Flags().Changed("config") && cfg.File == nil {
		problems = append(problems, errors.New("--config must be a regular file, which the node can read again"))
	}
	// Whatever the store holds is also in each copy of it, and a copy cannot tell that it is one.
	if cfg.SecretInStore() {
		problems = append(problems, fmt.Errorf("%s is not set. It keeps a copy of the database, as for staging, from "+
			"joining this cluster. Give all instances of one environment the same value, and each environment its "+
			"own; make one with: head -c 32 /dev/urandom | base64", secret.VariableName))
	}
	if cfg.SecretFile != "" && config.StoreServers(cfg.Store) != nil {
		if _, err := os.Stat(cfg.SecretFile); errors.Is(err, fs.ErrNotExist) { // each instance would make its own
			problems = append(problems, fmt.Errorf("--secret-file %s does not exist: give all instances the same "+
				"file, or set %s instead", cfg.SecretFile, secret.VariableName))
		}
	}
	return problems
}
