package near

import (
	"fmt"
	"time"

	"klatch/proto"
)

// Level is the consistency that a read asks for.
type Level uint8

const (
	// Session is the default. Each answer has a token, and the client sends the last token with its next read. The client then
	// never gets an older version than it has read or written before, on any node.
	Session Level = iota
	// Local returns the copy in memory, if no news has replaced it. The value was committed, but the client may have seen a newer
	// one.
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

// ParseLevel reads the name of a level.
func ParseLevel(s string) (Level, error) {
	for _, l := range []Level{Session, Local, Latest} {
		if s == l.String() {
			return l, nil
		}
	}
	return 0, fmt.Errorf("unknown consistency %.32q: use local, session or latest", s)
}

// Want says which copies a reader accepts.
type Want struct {
	Level Level
	// After is the token of the reader: the newest version of the content that the reader has seen. At level Session, Get does
	// not use an older copy, but reads the store. If the record in the store is older too, Get returns this record. The next
	// reader with such a token waits up to a second. So forged tokens cost at most one read of the store per second.
	After proto.Version
	// Arrived is the time of the call. Callers that have just read the clock can set it. Default: Get reads the clock.
	Arrived time.Time
}
