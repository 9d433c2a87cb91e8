package tenant

import (
	"time"

	"klatch/internal/record/casput"
	"klatch/internal/record/near"
	"klatch/proto"
)

// log is the decoded log of tenants. It is immutable.
type log struct {
	*proto.TenantLog
	size int
}

var _ casput.Value = (*log)(nil)

func decodeLog(_ proto.Key, value []byte) (*log, error) {
	record, err := proto.DecodeTenantLog(value)
	if err != nil {
		return nil, err
	}
	return &log{record, len(value)}, nil
}

// Stamps implements near.Value.
func (l *log) Stamps() (version, changed proto.Version) { return l.Version, l.Version }

// Writes implements casput.Value.
func (l *log) Writes() []proto.Write { return l.TenantLog.Writes }

// Size implements near.Value.
func (l *log) Size() int { return 3 * l.size }

// Expired implements near.Value.
func (l *log) Expired(time.Time) bool { return false }

// state is what a node knows of all tenants at one moment. It is immutable.
type state[T any] struct {
	*table[T]
	log *near.Copy[*log] // nil if the store has no log yet
}

// record returns the log, or an empty log if the store has none.
func (s *state[T]) record() *proto.TenantLog { return recordOf(s.log) }

func recordOf(copy *near.Copy[*log]) *proto.TenantLog {
	if copy == nil {
		return &proto.TenantLog{}
	}
	return copy.Value.TenantLog
}
