package table

import (
	"klatch/internal/record"
	"klatch/internal/sessiondb/rules"
	"klatch/store"
)

// This file converts between the types of the record engine and those of the rules, which do not import the engine.

var _ record.Tracked = (*rules.Revision)(nil)

// Entry is a revision together with its CAS in the store.
type Entry = record.Entry[*rules.Revision]

// storedUser is a user record together with its CAS in the store.
type storedUser = record.Entry[*rules.User]

// ForRules returns the rules' form of an entry, which may be nil.
func ForRules(entry *Entry) rules.Stored {
	if entry == nil {
		return rules.Stored{}
	}
	return rules.Stored{Value: entry.Value, Entry: entry}
}

// EntryOf is the inverse of ForRules.
func EntryOf(stored rules.Stored) *Entry {
	switch {
	case stored.Entry != nil:
		return stored.Entry.(*Entry)
	case stored.Value != nil:
		return &Entry{Value: stored.Value, CAS: store.Any}
	}
	return nil
}

// UserForRules is like ForRules for the record of a user.
func UserForRules(entry *storedUser) rules.StoredUser {
	if entry == nil {
		return rules.StoredUser{}
	}
	return rules.StoredUser{Value: entry.Value, Entry: entry}
}

// userEntryOf is the inverse of UserForRules, for an entry that is not nil.
func userEntryOf(stored rules.StoredUser) *storedUser { return stored.Entry.(*storedUser) }

// writeOf returns the engine's form of a write.
func writeOf(w rules.Write) record.Write[*rules.Revision] {
	write := record.Write[*rules.Revision]{
		Key: w.Key, Base: EntryOf(w.Base), Value: w.Value, Encoded: w.Encoded, Notifications: w.Notifications,
		TTL: w.TTL, Durability: store.Durable,
	}
	if w.TTL == rules.Never {
		write.TTL = store.Forever
	}
	if w.Relaxed {
		write.Durability = store.Relaxed
	}
	return write
}
