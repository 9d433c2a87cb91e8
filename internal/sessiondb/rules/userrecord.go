package rules

import (
	"slices"
	"time"

	"klatch/proto"
)

// User is a decoded user record. It is shared between requests and immutable. A node caches one for nearly every
// session, so it is a single small allocation, without its key.
type User struct {
	proto.User
	Bytes int32 // bytes of key and value in the store; never 0, which the quota takes for a tombstone
	Lost  bool  // the record is missing or corrupt, until a login replaces it
}

func UserKey(tenant, name string) proto.Key { return proto.NewKey(tenant, proto.KindUser, name) }

func NewUser(key proto.Key, user *proto.User, encoded []byte) *User {
	return &User{User: *user, Bytes: int32(len(key.Tenant) + len(key.ID) + len(encoded))}
}

func LostUser() *User { return &User{Bytes: 1, Lost: true} }

// Versions implements record.Value.
func (u *User) Versions() (version, changed proto.Version) { return u.Version, u.Version }

// Size implements record.Value.
func (u *User) Size() int {
	// TestLoggedInSessionMemory compares the result with the heap.
	const structs, perSession, perRevocation = 96, 96, 32
	size := structs + perSession*cap(u.Sessions)
	for _, s := range u.Sessions {
		size += len(s.ID) + len(s.Label) + len(s.Application)
	}
	for _, r := range u.Revocations {
		size += perRevocation + len(r.Application)
	}
	return size
}

// Expired implements record.Value. A record needs no exact deadline, because its sessions have their own.
func (u *User) Expired(time.Time) bool { return false }

// Shows reports whether the record revokes all sessions that a revocation of its user names.
func (u *User) Shows(logout proto.Logout) bool {
	return u.Lost || slices.ContainsFunc(u.LiveRevocations(), func(r proto.Revocation) bool {
		return r.Epoch > logout.Login && (r.Application == "" || r.Application == logout.Application)
	})
}
