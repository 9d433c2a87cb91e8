package keyring

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"klatch/internal/secret"
	"klatch/internal/storage/encryption"
	"klatch/proto"
	"klatch/store"
)

// storeTimeout bounds one read or write of the stored secrets.
const storeTimeout = 2 * time.Second

var storedKey = proto.SecretsKey(proto.DefaultTenant)

// Stored is a [Keeper] that keeps the secrets in the store, one per line, where all nodes find them.
type Stored struct{ Store encryption.Store }

// Load implements [Keeper].
func (s Stored) Load() ([]secret.Secret, error) {
	secrets, _, err := s.Read(context.Background())
	return secrets, err
}

// Save implements [Keeper].
func (s Stored) Save(secrets []secret.Secret) error {
	return s.Write(context.Background(), secrets, store.Any)
}

// Read returns the secrets, and the CAS with which Write replaces them. It returns store.ErrNotFound if there are none,
// and [ErrUnreadable] if the record is corrupt, malformed or encrypted with an unknown key. The CAS is valid then too.
func (s Stored) Read(ctx context.Context) (secrets []secret.Secret, cas store.CAS, err error) {
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	record, err := s.Store.Store.Get(ctx, storedKey) // encryption.Store withholds the CAS if a key is unknown
	if err != nil && !errors.Is(err, store.ErrCorrupt) {
		return nil, store.Absent, fmt.Errorf("read the cluster secret from the store: %w", err)
	}
	if err == nil {
		secrets, err = s.decode(record.Value)
	}
	if err != nil {
		return nil, record.CAS, fmt.Errorf("%w: %w", ErrUnreadable, err)
	}
	return secrets, record.CAS, nil
}

func (s Stored) decode(stored []byte) ([]secret.Secret, error) {
	text, err := s.Store.Keys().Decrypt(storedKey, stored)
	if err != nil {
		return nil, err
	}
	lines := strings.SplitN(string(text), "\n", maxSecrets+1)
	if len(lines) > maxSecrets {
		return nil, fmt.Errorf("it has more than %d lines", maxSecrets)
	}
	secrets := make([]secret.Secret, len(lines))
	for i, line := range lines {
		if secrets[i], err = secret.Parse(line); err != nil {
			return nil, fmt.Errorf("line %d is not a secret", i+1)
		}
	}
	return secrets, nil
}

// Write stores the secrets if the record has the given CAS. It returns the errors of store.Put.
func (s Stored) Write(ctx context.Context, secrets []secret.Secret, cas store.CAS) error {
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	lines := make([]string, len(secrets))
	for i, one := range secrets {
		lines[i] = one.Encode()
	}
	opts := store.PutOptions{CAS: cas, TTL: store.Forever}
	if _, err := s.Store.Put(ctx, storedKey, []byte(strings.Join(lines, "\n")), opts); err != nil {
		return fmt.Errorf("write the cluster secret to the store: %w", err)
	}
	return nil
}
