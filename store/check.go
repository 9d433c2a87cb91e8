package store

import (
	"fmt"
	"strings"

	"klatch/proto"
)

// CheckPut returns an error for an invalid key, a missing TTL or a value over the limit. Every driver calls it first in Put.
func CheckPut(key proto.Key, value []byte, opts PutOptions) error {
	switch {
	case opts.TTL == 0 || opts.TTL < Forever:
		return fmt.Errorf("%w: put %s: TTL must be positive or Forever", ErrInvalid, key)
	case len(value) > MaxValueBytes:
		return fmt.Errorf("%w: put %s: %d bytes, at most %d are allowed", ErrTooLarge, key, len(value), MaxValueBytes)
	}
	return CheckKey(key)
}

// CheckDelete returns an error for an invalid key, and for the condition Absent. Every driver calls it first in Delete.
func CheckDelete(key proto.Key, cas CAS) error {
	if cas == Absent {
		return fmt.Errorf("%w: delete %s: Absent is no condition of a delete", ErrInvalid, key)
	}
	return CheckKey(key)
}

// CheckKey returns an error for a key that is too long or lacks a part. Every driver calls it first in Get.
func CheckKey(key proto.Key) error {
	if key.Tenant == "" || key.Kind == 0 || key.ID == "" {
		return fmt.Errorf("%w: key %s lacks a tenant, a kind or an id", ErrInvalid, key)
	}
	if strings.Contains(key.Tenant, "/") || len(key.Tenant) > proto.MaxTenantBytes {
		return fmt.Errorf("%w: tenant %.80q: at most %d bytes without a slash", ErrInvalid, key.Tenant, proto.MaxTenantBytes)
	}
	if n := len(key.Tenant) + len("/k/") + len(key.ID); n > proto.MaxKeyBytes {
		return fmt.Errorf("%w: key of %d bytes, at most %d are allowed", ErrInvalid, n, proto.MaxKeyBytes)
	}
	return nil
}

// CheckKeys returns an error for an invalid or repeated key. Every driver calls it first in GetMany.
func CheckKeys(keys []proto.Key) error {
	seen := make(map[proto.Key]bool, len(keys))
	for _, key := range keys {
		if err := CheckKey(key); err != nil {
			return err
		}
		if seen[key] {
			return fmt.Errorf("%w: duplicate key %s", ErrInvalid, key)
		}
		seen[key] = true
	}
	return nil
}
