package record

import (
	"fmt"
	"time"

	"klatch/proto"
)

// Level is the consistency level of a read.
type Level uint8

const (
	// Session, the default, gives read-your-writes and monotonic reads on every node: the client sends the token of its
	// last response, and never gets an older version.
	Session Level = iota
	// Local accepts any cache entry that has not been invalidated. The client may have seen a newer version.
	Local
	// Latest always reads the store, so it is linearizable.
	Latest
)

// String returns the name that configuration and the HTTP API use.
func (l Level) String() string {
	switch l {
	case Session:
		return "session"
	case Local:
		return "local"
	case Latest:
		return "latest"
	default:
		return fmt.Sprintf("level-%d", uint8(l))
	}
}

// ParseLevel parses the name of a level.
func ParseLevel(s string) (Level, error) {
	for _, l := range []Level{Session, Local, Latest} {
		if s == l.String() {
			return l, nil
		}
	}
	return 0, fmt.Errorf("unknown consistency %.32q: use local, session or latest", s)
}

// Want describes the entries that a reader accepts.
type Want struct {
	Level Level
	// After is the reader's token: the newest content version that it has seen. At level Session, an older entry causes
	// a store read. If the stored record is older too, Get returns it. So a forged token costs as much as a missing
	// record.
	After proto.Version
	// Arrived is the time of the call. Callers that have just read the clock can set it. Default: Get reads the clock.
	Arrived time.Time
}
