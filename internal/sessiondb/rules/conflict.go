package rules

import (
	"cmp"
	"crypto/sha256"
	"encoding/base64"
	"maps"
	"slices"
	"time"

	"klatch/proto"
)

// This file holds the rules by which concurrent requests exclude each other: versions, strict saves and locks.

// checkVersion returns a ConflictError unless the session is at version ifMatch, or ifMatch is zero.
func checkVersion(newest *proto.Session, ifMatch proto.Version) error {
	if ifMatch != 0 && newest.Changed != ifMatch {
		return &ConflictError{Current: newest.Changed, Precondition: true}
	}
	return nil
}

// Digests maps the names of the attributes that a request has read to hashes of their values. A client that names
// no [Snapshot] carries them from a read to a save, so that any node can apply [Strict].
type Digests map[string]string

// DigestsOf returns the digests of all attributes.
func DigestsOf(attributes proto.Attributes) Digests {
	all := make(Digests, attributes.Len())
	for name, v := range attributes.All() {
		all[name] = DigestOf(v, true)
	}
	return all
}

// DigestOf returns the digest of an attribute, or "" if it does not exist.
func DigestOf(v proto.Attribute, exists bool) string {
	if !exists {
		return ""
	}
	hash := sha256.New()
	hash.Write([]byte{byte(v.Kind)})
	hash.Write(v.Data)
	return base64.RawURLEncoding.EncodeToString(hash.Sum(nil)[:9])
}

// checkStrict returns a ConflictError if the request is [Strict], and made overwrites an attribute of latest that has
// changed since the request read it. It is for requests without a snapshot.
func (r Rules) checkStrict(req *Proposal, made edit, latest *proto.Session) error {
	seen := req.Seen
	switch {
	case req.Conflict == Merge:
		return nil
	case seen != nil:
	case cmp.Or(req.Conflict, r.Settings.Conflict) == Merge, latest.Changed == req.View.Record.Changed:
		return nil
	default:
		seen = DigestsOf(req.View.Record.Attributes)
	}
	var overwritten []string
	for name, change := range made.changes {
		if !change.isDelta() { // additions never conflict
			overwritten = append(overwritten, name)
		}
	}
	if made.cleared {
		overwritten = slices.AppendSeq(overwritten, maps.Keys(seen))
		for name := range latest.Attributes.Sizes() {
			overwritten = append(overwritten, name)
		}
	}
	slices.Sort(overwritten)
	for _, name := range slices.Compact(overwritten) {
		if seen[name] != DigestOf(latest.Attributes.Get(name)) {
			return &ConflictError{Current: latest.Changed, Attribute: name}
		}
	}
	return nil
}

// lostIn reports whether the request writes under a lease that record no longer has.
func (l HeldLease) lostIn(record *proto.Session) bool {
	return l.Token != 0 && (record.Lease == nil || record.Lease.Token != l.Token)
}

// checkLease returns an error if the lease in next forbids the change. It clears a lapsed lease from next, so that its
// former holder can no longer save.
func checkLease(next *proto.Session, under HeldLease, read Fetched) error {
	switch lease := next.Lease; {
	case under.lostIn(next):
		return ErrLockLost
	case under.Token != 0, lease == nil:
	case read.LeaseLapsed:
		next.Lease = nil
	default:
		return ErrLocked
	}
	return nil
}

// PassLease hands the lease in next to node, or releases it if node is zero. A direct handoff saves the write that the
// peer would need to acquire it.
func (r Rules) PassLease(next *proto.Session, node proto.Sender) {
	next.Lease = nil
	if node.Incarnation == 0 {
		return
	}
	next.Lease = &proto.Lease{
		Token: next.Version, Holder: node.Node, Writer: node.Incarnation, TTL: OwnLease, Renewed: next.Version,
	}
	if r.Settings.Sticky && node.Node != "" {
		next.Route = node.Node
	}
}

// LeaseNotification returns the notification for a write that changed only the lease. had is the previous lease, or
// nil.
func LeaseNotification(key proto.Key, had *proto.Lease, written *proto.Session) proto.Notification {
	notification := proto.LeaseFreed{Key: key, Version: written.Changed}
	switch lease := written.Lease; {
	case lease == nil:
		notification.Awaited = had == nil || had.Writer == 0 // waiters for a client lease are not tracked
	case lease.Token != had.Token:
		notification.NextHolder, notification.Awaited = lease.Writer, true
	default:
		return proto.Touched{Key: key, Version: written.Version}
	}
	return notification
}

// HeldLease identifies the lease under which a record is written. If release is set, the write also releases it.
type HeldLease struct {
	Token      proto.Version // zero for none
	Release    bool
	NextHolder proto.Sender // the node to hand the lease to, if any
}

// OwnLease is the TTL of a lease that a node holds for its own requests. A node that loses contact with a peer
// starts revalidating its cache entries after three seconds. With a shorter TTL, a request could proceed under a
// lease that another node has taken over.
const OwnLease = 3 * time.Second
