package tenant

import (
	"time"

	"klatch/internal/record"
	"klatch/proto"
)

// logKey is the key of the log. Like the shards, it is stored under the default tenant.
var logKey = proto.TenantLogKey(proto.DefaultTenant)

// log is the decoded tenant log. It is immutable.
type log struct {
	*proto.TenantLog
	size int
}

var _ record.Tracked = (*log)(nil)

func decodeLog(_ proto.Key, value []byte) (*log, error) {
	record, err := proto.DecodeTenantLog(value)
	if err != nil {
		return nil, err
	}
	return &log{record, len(value)}, nil
}

// Versions implements record.Value.
func (l *log) Versions() (version, changed proto.Version) { return l.Version, l.Version }

// Writes implements record.Tracked.
func (l *log) Writes() []proto.Write { return l.TenantLog.Writes }

// Size implements record.Value.
func (l *log) Size() int { return 3 * l.size }

// Expired implements record.Value.
func (l *log) Expired(time.Time) bool { return false }

// state is an immutable snapshot of all tenants.
type state[T any] struct {
	*table[T]
	log *record.Entry[*log] // nil if the store has no log yet
}

// record returns the log, or an empty log if the store has none.
func (s *state[T]) record() *proto.TenantLog { return recordOf(s.log) }

func recordOf(entry *record.Entry[*log]) *proto.TenantLog {
	if entry == nil {
		return &proto.TenantLog{}
	}
	return entry.Value.TenantLog
}
