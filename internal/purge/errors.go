package purge

import "errors"

var (
	// ErrInvalid is returned by Purge if there are no scopes, too many scopes, or a scope that is too long.
	ErrInvalid = errors.New("invalid scopes")

	// ErrBusy is returned by Purge if the tenant has too many pending purges. Nothing was purged; retry later.
	ErrBusy = errors.New("too many purges wait for the store")

	// ErrClosed is returned after Close.
	ErrClosed = errors.New("the node is shutting down")
)
