package store

import (
	"fmt"
	"strings"

	"klatch/proto"
)

// CheckPut rejects an invalid key, a missing TTL or an oversized value. Drivers call it at the start of Put.
func CheckPut(key proto.Key, value []byte, opts PutOptions) error {
	switch {
	case opts.TTL == 0 || opts.TTL < Forever:
		return fmt.Errorf("%w: put %s: TTL must be positive or Forever", ErrInvalid, key)
	case len(value) > MaxValueBytes:
		return fmt.Errorf("%w: put %s: %d bytes, at most %d are allowed", ErrTooLarge, key, len(value), MaxValueBytes)
	}
	return CheckKey(key)
}

// CheckDelete rejects an invalid key or the condition Absent. Drivers call it at the start of Delete.
func CheckDelete(key proto.Key, cas CAS) error {
	if cas == Absent {
		return fmt.Errorf("%w: delete %s: Absent is not a valid precondition", ErrInvalid, key)
	}
	return CheckKey(key)
}

// CheckKey rejects a key that is too long or incomplete. Drivers call it at the start of Get.
func CheckKey(key proto.Key) error {
	if key.Tenant == "" || key.Kind == 0 || key.ID == "" {
		return fmt.Errorf("%w: key %s lacks a tenant, a kind or an id", ErrInvalid, key)
	}
	if strings.Contains(key.Tenant, "/") || len(key.Tenant) > proto.MaxTenantBytes {
		return fmt.Errorf("%w: tenant %.80q: at most %d bytes without a slash",
			ErrInvalid, key.Tenant, proto.MaxTenantBytes)
	}
	if n := len(key.Tenant) + len("/k/") + len(key.ID); n > proto.MaxKeyBytes {
		return fmt.Errorf("%w: key of %d bytes, at most %d are allowed", ErrInvalid, n, proto.MaxKeyBytes)
	}
	return nil
}

// CheckKeys rejects invalid and duplicate keys. Drivers call it at the start of GetMany.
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

// CheckPrefix rejects a prefix without a tenant or a kind. Drivers call it at the start of List.
func CheckPrefix(prefix proto.Key) error {
	if prefix.Tenant == "" || prefix.Kind == 0 {
		return fmt.Errorf("%w: list %s: the prefix lacks a tenant or a kind", ErrInvalid, prefix)
	}
	return nil
}
