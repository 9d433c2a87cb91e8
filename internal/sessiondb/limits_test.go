package sessiondb

import "time"

// The limits that the manual documents, and that package rules enforces.
const (
	rotateGrace      = 10 * time.Second
	retryWindow      = 10 * time.Minute
	claimTimeout     = time.Minute
	maxExactLimit    = 32
	maxAttributes    = 10_000
	maxAttributeName = 256
	idChars          = 27
)
