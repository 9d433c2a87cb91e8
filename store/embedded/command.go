package embedded

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"klatch/internal/secret"
	"klatch/store"
	"klatch/store/embedding"
	"klatch/store/internal/remote"
)

// commandTimeout bounds a CLI command's search for running nodes.
const commandTimeout = 10 * time.Second

// openForCommand connects a CLI command to the running members, using the addresses saved in dir.
func openForCommand(ctx context.Context, dir string, opts store.OpenOptions) (*nodeStore, error) {
	file := secretFile(dir, opts.SecretFile)
	secrets, err := file.Load()
	if err != nil {
		return nil, fmt.Errorf("%w: read the cluster secret (use --secret-file for another path): %w",
			store.ErrInvalid, err)
	}
	if err := checkCopyMarker(dir, secrets); err != nil { // the saved addresses are those of the original's cluster
		return nil, err
	}
	text, err := os.ReadFile(filepath.Join(dir, remote.MembersFile))
	if err != nil {
		return nil, fmt.Errorf("%w: no node has used this directory yet: start one first, "+
			"or copy the file %s from a node that runs: %w", store.ErrInvalid, remote.MembersFile, err)
	}
	seeds := strings.Fields(string(text))
	s := newStore(dir, &embedding.Peering{Seeds: seeds, Secrets: func() []secret.Secret { return secrets }}, opts)
	if err := s.loadClusterID(); err != nil {
		return nil, errors.Join(err, s.Store.Close())
	}
	if !s.start(ctx, nil, commandTimeout) {
		return nil, errors.Join(fmt.Errorf("%w: none of the nodes that hold the data responds (%s): start them, "+
			"or copy their secret to %s if it has changed", store.ErrUnavailable, strings.Join(seeds, ", "), file),
			s.Close())
	}
	if err := s.checkCommandDir(ctx); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}
