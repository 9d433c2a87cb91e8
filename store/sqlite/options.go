package sqlite

import (
	"cmp"
	"fmt"
	"time"

	"go.uber.org/zap"

	"klatch/store"
)

// Options configure a Store. Only Path is required.
type Options struct {
	// Path is the database file. Open creates the file and its directory if necessary, accessible only to their owner.
	Path string

	// MustExist makes Open fail if the file is missing or empty. The error wraps store.ErrInvalid and fs.ErrNotExist.
	MustExist bool

	// Now is the clock used for record expiry. The default is time.Now.
	Now func() time.Time

	// Logger receives background errors, such as a failed sweep. By default they are discarded.
	Logger *zap.Logger

	// BusyTimeout is how long an operation waits for another process's lock before it fails with store.ErrUnavailable.
	// The default is 5 s.
	BusyTimeout time.Duration

	// SweepInterval is how often expired records are deleted. Reads never return expired records, so sweeping only
	// frees space. The default is 1 min.
	SweepInterval time.Duration
}

func (o Options) withDefaults() (Options, error) {
	if o.Now == nil {
		o.Now = time.Now
	}
	o.Logger = cmp.Or(o.Logger, zap.NewNop())
	o.BusyTimeout = cmp.Or(o.BusyTimeout, 5*time.Second)
	o.SweepInterval = cmp.Or(o.SweepInterval, time.Minute)
	switch {
	case o.Path == "":
		return o, fmt.Errorf("%w: sqlite: no path given: set Options.Path", store.ErrInvalid)
	case o.BusyTimeout < 0, o.SweepInterval < 0:
		return o, fmt.Errorf("%w: sqlite: busy timeout and sweep interval cannot be negative", store.ErrInvalid)
	}
	return o, nil
}
