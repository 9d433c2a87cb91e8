//go:build !clockoffset

package node

import "time"

// now is the clock for all node components. Test builds replace it; see clock_offset.go.
func now() time.Time { return time.Now() }
