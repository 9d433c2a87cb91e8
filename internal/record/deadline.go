package record

import (
	"errors"
	"time"

	"klatch/store"
)

// ErrClockSkew is the error for a record that has expired by one of the cluster's clocks, but not by another. To serve
// it could revive an expired session, and to report it missing could log out an active user.
var ErrClockSkew error = &store.RefusedError{
	Reason: "the record may have expired, but the clocks of the nodes differ or have yet to be compared",
	Cause:  errors.New("clock skew"),
}

// Expired reports whether value has expired by all of the cluster's clocks. If it has by only some, Expired returns
// ErrClockSkew. now is a recent reading of [Options.Now].
func (e *Engine) Expired(value Value, now time.Time) (bool, error) {
	if !value.Expired(e.Skew.Latest(now)) {
		return false, nil
	}
	present := e.Skew.Now()
	expired := value.Expired(present.Earliest)
	if !expired && !present.Earliest.Equal(present.Latest) {
		return false, ErrClockSkew
	}
	return expired, nil
}
