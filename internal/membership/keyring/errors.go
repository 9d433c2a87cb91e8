package keyring

import "errors"

var (
	// ErrInvalid is returned for a change that is not valid.
	ErrInvalid = errors.New("keyring")

	// ErrRefused is returned for a change that would lock a node out, or that is not possible now. The message says why,
	// and what to do first.
	ErrRefused = errors.New("refused")
)
