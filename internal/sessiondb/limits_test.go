package sessiondb

import "time"

// The limits that the manual documents, or that the tests rely on. The packages below this one enforce them.
const (
	rotateGrace      = 10 * time.Second
	retryWindow      = 10 * time.Minute
	claimTimeout     = time.Minute
	maxExactLimit    = 32
	maxAttributes    = 10_000
	maxAttributeName = 256
	idChars          = 27

	renewEvery = time.Second
	pollEvery  = time.Second
	maxServing = 50 * time.Millisecond
	maxWaiting = 1000

	maxUserBytes    = 256
	checkedPerLogin = 4
	manySessions    = 1000

	maxClaims    = 32
	maxHeadStart = 10 * time.Minute
	copies       = 3
	logoutWait   = 500 * time.Millisecond

	cleanupPause  = 5 * time.Second
	recheckAfter  = 24 * time.Hour
	expiryWorkers = 64
	poolSize      = 1024
)
