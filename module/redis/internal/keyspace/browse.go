package keyspace

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"klatch/internal/record"
	"klatch/internal/record/pager"
	"klatch/internal/telemetry/redact"
	"klatch/proto"
	"klatch/store"
)

// ErrNoKey is returned for a record ID that belongs to no key.
var ErrNoKey = fmt.Errorf("%w: the key has expired, was deleted or never existed", store.ErrNotFound)

var typeNames = map[ValueType]string{
	StringValue: "string", HashValue: "hash", SetValue: "set", SortedSetValue: "zset",
	ListValue: "list",
}

// TypeName returns the name of a type, as in the reply to TYPE.
func TypeName(t ValueType) string { return typeNames[t] }

// IsType reports whether [TypeName] returns name for any type.
func IsType(name string) bool {
	for _, known := range typeNames {
		if name == known {
			return true
		}
	}
	return false
}

// Summary describes a key to an operator.
type Summary struct {
	ID       string // of the record
	SecretID bool   // ID contains a part of the name that Name masks
	Database int
	Name     string // masked by [redact.Name]
	Type     string
	Bytes    int       // see Size
	Expires  time.Time // zero means never
}

func summarize(id string, v *Value) Summary {
	database, prefix, _ := splitID(id)
	name := redact.Name(v.Name)
	return Summary{id, !strings.HasPrefix(name, prefix), database, name, TypeName(v.Type), Size(v), v.Expires}
}

// Filter selects keys. The zero value selects all.
type Filter struct {
	Prefix    string // of the masked name, or a whole name; see [redact.Filter]
	Type      string // see TypeName
	Databases []int  // each below MaxDatabases; nil for all
}

// browseBudget is the number of examined records after which a page of Browse begins no further range.
const browseBudget = 1000

// Browse returns a page of keys. A key whose name equals the prefix comes first. See [pager.List] for the guarantees
// and errors. Cursors reveal record IDs, and a forged one probes them; see [Summary.SecretID].
func (m *Manager) Browse(ctx context.Context, f Filter, paging pager.Paging) (all pager.Page[Summary], err error) {
	b := newBrowser(m, f)
	step, cursor, err := b.parse(paging.Cursor)
	for limit := cmp.Or(paging.Limit, pager.DefaultLimit); err == nil; {
		var page pager.Page[Summary]
		page, err = b.read(ctx, step, pager.Paging{Cursor: cursor, Limit: limit - len(all.Items)})
		all.Items = append(all.Items, page.Items...)
		all.Examined += page.Examined
		cursor = page.Next
		if cursor == "" {
			if step == len(b.ranges)-1 {
				break
			}
			step++
		}
		if cursor != "" || len(all.Items) == limit || all.Examined >= browseBudget {
			all.Next = strconv.Itoa(step) + " " + cursor
			break
		}
	}
	return all, err
}

// A listing is a sequence of steps. exactStep reads the keys whose name is the filter's prefix, and those from zero on
// read the browser's ranges.
const exactStep = -1

// browser finds the keys that match a filter. Record IDs hold only a name's [Prefix], so they narrow the search if the
// filter includes one. If it does not, the IDs that begin with it are read before all others.
type browser struct {
	Filter         // with a masked prefix
	name    string // the prefix as given
	manager *Manager
	ranges  []idRange
	flushed map[int]proto.Version // by database
}

// idRange holds the IDs that start with prefix but not with skip, unless that is empty.
type idRange struct{ prefix, skip string }

var idPart = regexp.MustCompile(`^[!-~]{1,40}$`)

func newBrowser(m *Manager, f Filter) *browser {
	if f.Databases == nil {
		for database := range MaxDatabases {
			f.Databases = append(f.Databases, database)
		}
	}
	b := &browser{Filter: f, name: f.Prefix, manager: m, flushed: map[int]proto.Version{}}
	b.Prefix = redact.Filter(f.Prefix)
	if b.Prefix != b.name {
		return b // only the whole name can match
	}
	shown, fingerprint, _ := strings.Cut(f.Prefix, redact.Ellipsis) // which is the beginning of the hash in the ID
	prefix := string(Prefix([]byte(shown)))
	likely := cmp.Or(prefix+fingerprint, shown)
	if !idPart.MatchString(likely) {
		likely = prefix
	}
	for _, database := range f.Databases {
		b.ranges = append(b.ranges, idRange{prefix: databasePrefix(database) + likely})
	}
	if prefix == "" && likely != "" {
		for i, database := range f.Databases {
			b.ranges = append(b.ranges, idRange{databasePrefix(database), b.ranges[i].prefix})
		}
	}
	return b
}

// parse splits a cursor into a step and the cursor within it.
func (b *browser) parse(cursor string) (step int, rest string, err error) {
	if cursor == "" {
		return exactStep, "", nil
	}
	number, rest, _ := strings.Cut(cursor, " ")
	if step, err = strconv.Atoi(number); err != nil || step < exactStep || step >= len(b.ranges) {
		return 0, "", fmt.Errorf("%w: the cursor belongs to other filters", pager.ErrInvalidPaging)
	}
	return step, rest, nil
}

// read returns a page of one step.
func (b *browser) read(ctx context.Context, step int, paging pager.Paging) (page pager.Page[Summary], err error) {
	var (
		m      = b.manager
		r      idRange
		failed error
	)
	pick := func(found pager.Listed[*revision]) (s Summary, ok bool) {
		id, exact := found.Key.ID, b.Prefix != "" && found.Value.record.Name == b.name
		if failed == nil && exact == (step == exactStep) && (r.skip == "" || !strings.HasPrefix(id, r.skip)) {
			s, ok, failed = b.match(ctx, id, found.Value)
		}
		return s, ok
	}
	if step >= 0 {
		r = b.ranges[step]
	}
	if step == exactStep {
		var ids []string
		for i := 0; b.Prefix != "" && i < len(b.Databases); i++ {
			ids = append(ids, m.keyOf(b.Databases[i], []byte(b.name)).ID)
		}
		page, err = pager.ListIDs(ctx, m.table, m.key(""), ids, paging, pick)
	} else {
		page, err = pager.List(ctx, m.table, m.key(r.prefix), paging, pick)
	}
	return page, cmp.Or(err, failed)
}

// match reports whether a record is that of a live key which the filter selects.
func (b *browser) match(ctx context.Context, id string, r *revision) (s Summary, ok bool, err error) {
	database, _, ok := splitID(id)
	if !ok || !slices.Contains(b.Databases, database) || !redact.Matches(r.record.Name, b.Prefix) {
		return s, false, nil
	}
	now := b.manager.records.Now()
	if _, known := b.flushed[database]; !known {
		if b.flushed[database], err = b.manager.flushed(ctx, now, database); err != nil {
			return s, false, err
		}
	}
	v := r.value(now, b.flushed[database])
	if v == nil || b.Type != "" && b.Type != TypeName(v.Type) {
		return s, false, nil
	}
	return summarize(id, v), true, nil
}

// Element is a part of a value: a string, a hash's field, a list's element, or a member of a set or sorted set.
type Element struct {
	Label []byte // the field's name, the element's index or the member's score; otherwise nil
	Data  []byte // shared; must not be modified
}

// Contents is a key with some of its elements.
type Contents struct {
	Summary
	Length   int // number of all elements
	Elements []Element
}

// maxContentBytes is the size of the elements after which Read returns no more.
const maxContentBytes = 1 << 20

// Read returns the key with the given record ID, and up to limit of its elements from a rank on. It stops after the one
// that exceeds 1 MiB in total, and loads only the pages that hold them. It returns [ErrNoKey] or a store error.
func (m *Manager) Read(ctx context.Context, id string, from, limit int) (found Contents, err error) {
	err = m.withKey(ctx, id, func(u *Txn, database int, name []byte, v *Value) error {
		found = Contents{Summary: summarize(id, v), Length: 1}
		if v.Type == StringValue {
			if from == 0 && limit > 0 {
				found.Elements = []Element{{Data: v.Members[0]}}
			}
			return nil
		}
		c := Open(u, database, name, v.Type, v)
		found.Length = c.Len()
		if v.Type == SortedSetValue {
			found.Length /= 2 // the second half of the items is in the order of the scores
		}
		first, size := c.Len()-found.Length+min(from, found.Length), 0
		for item := range c.Range(first, first+limit, false) {
			found.Elements = append(found.Elements, c.element(item, from+len(found.Elements)))
			size += len(item.Key) + len(item.Data)
			if size >= maxContentBytes {
				break
			}
		}
		return c.Err()
	})
	return found, err
}

func (c *Collection) element(item Item, rank int) Element {
	switch {
	case c.valueType == ListValue:
		return Element{strconv.AppendInt(nil, int64(rank), 10), item.Data}
	case c.valueType == SetValue:
		return Element{Data: MemberName(item.Key)}
	case c.valueType == SortedSetValue:
		return Element{strconv.AppendFloat(nil, DecodeScore(item.Key[1:]), 'f', -1, 64), item.Key[1+ScoreBytes:]}
	case c.unsorted():
		return Element{item.Key, item.Data}
	}
	return Element{MemberName(item.Key), item.Data}
}

// Delete deletes the key with the given record ID, as DEL does. It returns [ErrNoKey] or a store error.
func (m *Manager) Delete(ctx context.Context, id string) error {
	return m.withKey(ctx, id, func(u *Txn, database int, name []byte, _ *Value) error {
		defer u.EndCommand(false)
		return u.Set(database, name, nil)
	})
}

// withKey runs work in a transaction, on the key with the given record ID.
func (m *Manager) withKey(
	ctx context.Context, id string, work func(u *Txn, database int, name []byte, v *Value) error,
) error {
	database, _, ok := splitID(id)
	if !ok || len(id) > maxIDBytes || store.CheckKey(m.key(id)) != nil {
		return ErrNoKey
	}
	entry, err := m.read(ctx, id, record.Want{Level: record.Latest})
	if entry == nil || entry.Value.record.Type == 0 {
		return cmp.Or(err, ErrNoKey)
	}
	name := []byte(entry.Value.record.Name)
	return m.Do(ctx, func(u *Txn) error {
		v, err := u.Get(database, name)
		if v == nil {
			return cmp.Or(err, ErrNoKey)
		}
		return work(u, database, name, v)
	})
}
