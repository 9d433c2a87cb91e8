package keyring

import "errors"

var (
	// ErrInvalid is returned for an invalid change.
	ErrInvalid = errors.New("keyring")

	// ErrRefused is returned for a change that would lock a node out or is not currently possible. The message gives
	// the reason and the remedy.
	ErrRefused = errors.New("refused")

	// ErrUnreadable is returned by [Stored] for a record that yields no secrets.
	ErrUnreadable = errors.New("the cluster secret in the store is unreadable")
)

// ErrRemoved means that a secret is back in the store after a rotation removed it.
var ErrRemoved = errors.New("the store holds a secret that was removed, so it may have been rolled back")
