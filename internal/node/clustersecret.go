package node

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"path/filepath"
	"slices"
	"time"

	"go.uber.org/zap"

	"klatch/internal/clock"
	"klatch/internal/config"
	"klatch/internal/membership/keyring"
	"klatch/internal/secret"
)

// loadSecrets returns the cluster secrets and the file that persists them. If the file is missing and the node has no
// seeds, it generates the first secret. A node without a file gets a random secret; see also discovery.
func loadSecrets(ctx context.Context, cfg *config.Config, logger *zap.Logger) ([]secret.Secret, keyring.Keeper, error) {
	if cfg.ClusterSecret != "" {
		secrets, err := cfg.ClusterSecret.Load()
		return secrets, cfg.ClusterSecret, config.Invalid(err)
	}
	file, others := cfg.SecretPath(), cfg.Others()
	if file == "" {
		return []secret.Secret{secret.New()}, nil, nil
	}
	path, err := filepath.Abs(string(file))
	if err != nil {
		return nil, nil, err
	}
	secrets, err := file.Load()
	if errors.Is(err, fs.ErrNotExist) {
		switch {
		case len(others) > 0 && cfg.Peered():
			secrets, err = awaitSecretFile(ctx, file, others, logger)
		case len(others) > 0:
			secrets, err = awaitSecrets(ctx, file, cfg)
		case !cfg.Peered(): // klatch init makes that of an embedded store
			secrets, err = makeSecret(file, path, logger)
		}
	}
	if err != nil && ctx.Err() != nil {
		return nil, nil, err
	}
	if err != nil {
		return nil, nil, fmt.Errorf("%w: cluster secret: %w", config.ErrInvalid, err)
	}
	logger.Info("secret of the cluster", zap.String("file", path), zap.String("fingerprint", secrets[0].Fingerprint()))
	return secrets, file, nil
}

// makeSecret generates the secret for a new cluster. If another local node wins the race to create the file, makeSecret
// returns that node's secret. path is the absolute path of file.
func makeSecret(file secret.File, path string, logger *zap.Logger) ([]secret.Secret, error) {
	made, err := file.Make()
	if err != nil {
		return nil, fmt.Errorf("create the cluster secret: %w", err)
	}
	if made {
		logger.Info(fmt.Sprintf("created the cluster secret; copy the file to each machine that will join: "+
			"scp %s HOST:%s", path, path))
	}
	return file.Load()
}

// secretWait is how long a node waits for the secret file when joining a node on the same host, which may still be
// writing it.
const secretWait = 2 * time.Second

func awaitSecrets(ctx context.Context, file secret.File, cfg *config.Config) ([]secret.Secret, error) {
	others := cfg.Others()
	if slices.ContainsFunc(others, config.IsLoopback) {
		for begun := time.Now(); time.Since(begun) < secretWait; {
			if secrets, err := file.Load(); !errors.Is(err, fs.ErrNotExist) {
				return secrets, err
			}
			if err := clock.Sleep(ctx, 10*time.Millisecond); err != nil {
				return nil, err
			}
		}
	}
	return nil, missingSecret(file, others, "start the first one without "+cfg.Ref("join"))
}

// copyPoll is the polling interval for a missing secret file. An unusable file is retried once, in case it is still
// being copied.
const copyPoll = time.Second

// awaitSecretFile blocks until the operator has copied the secret file to this host.
func awaitSecretFile(
	ctx context.Context, file secret.File, others []string, logger *zap.Logger,
) ([]secret.Secret, error) {
	logger.Warn("waiting for the cluster secret: " + missingSecret(file, others,
		"run klatch init on one machine").Error())
	for found := false; ; {
		if err := clock.Sleep(ctx, copyPoll); err != nil {
			return nil, err
		}
		secrets, err := file.Load()
		if err == nil || found && !errors.Is(err, fs.ErrNotExist) {
			return secrets, err
		}
		found = !errors.Is(err, fs.ErrNotExist)
	}
}

// missingSecret returns an error that explains how to copy the secret file from a peer. bootstrap is the advice
// for starting a new cluster instead.
func missingSecret(file secret.File, others []string, bootstrap string) error {
	host, _, _ := net.SplitHostPort(others[0]) // the address has been validated
	if config.IsLoopback(others[0]) {
		host = "HOST"
	}
	return fmt.Errorf("%s does not exist: copy the file from a node of the cluster (its log shows the path): "+
		"mkdir -p %s && scp %s:%s %s (if there is no node yet, %s)", file, filepath.Dir(string(file)), host, file, file,
		bootstrap)
}
