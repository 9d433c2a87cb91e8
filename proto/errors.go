package proto

import "errors"

var (
	// ErrCorrupt is returned for bytes that are not a valid record or message.
	ErrCorrupt = errors.New("corrupt")

	// ErrSchema is returned for a record or message whose format requires a newer release.
	ErrSchema = errors.New("written by a newer release")

	// ErrUnknownMessage is returned for a message type introduced by a newer release. Callers should skip the message.
	ErrUnknownMessage = errors.New("message of an unknown kind")
)
