package bulk

import (
	"errors"
	"fmt"

	"klatch/proto"
	"klatch/store"
)

// ErrCorrupt is returned if encrypted records fail authentication.
var ErrCorrupt = errors.New("encrypted records fail authentication, so they are corrupt or forged")

// Corruption counts the records that fail authentication.
type Corruption struct {
	Records int
	first   proto.Key
}

// Add counts a record.
func (c *Corruption) Add(key proto.Key) {
	c.Records++
	if c.Records == 1 {
		c.first = key
	}
}

// Err returns nil if there are no such records.
func (c *Corruption) Err() error {
	if c.Records == 0 {
		return nil
	}
	return fmt.Errorf("%w (%d, such as %s)", ErrCorrupt, c.Records, c.first.Wire())
}

// Split classifies failure as corruption or a fatal error. Corruption is not fatal, because the snapshot skips only the
// corrupt records.
func Split(failure error) (skipped, err error) {
	if errors.Is(failure, store.ErrCorrupt) && !errors.Is(failure, store.ErrUnavailable) {
		return failure, nil
	}
	return nil, failure
}
