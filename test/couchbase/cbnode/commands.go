package cbnode

import (
	"cmp"
	"encoding/binary"
	"slices"
	"strconv"
	"time"

	"github.com/couchbase/gocbcore/v10/memd"
)

const (
	maxValueBytes = 20 << 20
	// maxKeyBytes is the maximum key length in the default collection. Other collections are limited to
	// maxKeyBytesNamed, because the collection ID can take four more bytes.
	maxKeyBytes      = 250
	maxKeyBytesNamed = 246
	// relativeExpiry is the largest expiry interpreted as a number of seconds. Larger values are Unix timestamps.
	relativeExpiry = 30 * 24 * 60 * 60

	// residentTime is how long after its write a full bucket still has a value in memory.
	residentTime = 20 * time.Second
	// commitDelay is the least time for which a durable write is pending.
	commitDelay = 100 * time.Microsecond
	// defaultDurableTimeout applies if the request has none.
	defaultDurableTimeout = 30 * time.Second
)

// request is a command for the bucket, with the state that its connection had when it arrived. Its methods other than
// execute run under Cluster.mu.
type request struct {
	*memd.Packet
	*incarnation
	privileges Privileges
	withTokens bool
}

// execute runs the command. It blocks while the command waits for the replicas or the disk.
func (r request) execute() reply {
	const pollInterval = 5 * time.Millisecond
	step := r.begin
	for delay := commitDelay; ; delay = pollInterval {
		r.cluster.mu.Lock()
		response := step()
		r.cluster.mu.Unlock()
		if response.resume == nil || !r.pause(delay) {
			return response
		}
		step = response.resume
	}
}

func (r request) begin() reply {
	switch r.Command {
	case memd.CmdCollectionsGetID:
		return r.getCollectionID()
	case memd.CmdCollectionsGetManifest:
		return r.getManifest()
	case memd.CmdGet, memd.CmdSubDocMultiLookup:
		return r.onDocument(Read, r.read)
	case memd.CmdSet, memd.CmdAdd, memd.CmdReplace, memd.CmdDelete:
		return r.onDocument(Write, r.write)
	case memd.CmdGetReplica:
		return r.readReplica()
	case memd.CmdGetAllVBSeqnos:
		return r.getSeqnos()
	case cmdGetFailoverLog:
		return r.onVBucket(r.getFailoverLog)
	case memd.CmdRangeScanCreate:
		if !r.cluster.options.NoRangeScans {
			return r.onVBucket(r.createScan)
		}
	case memd.CmdRangeScanContinue, memd.CmdRangeScanCancel:
		return r.onVBucket(r.continueScan)
	}
	return status(memd.StatusUnknownCommand)
}

// authorize checks that the collection exists, and that the user has the privilege on it.
func (r request) authorize(collection uint32, privilege Privileges) memd.StatusCode {
	switch {
	case !r.cluster.manifest.hasID(collection) || !r.privileges.seesCollections():
		return memd.StatusCollectionUnknown
	case r.privileges&privilege == 0:
		return memd.StatusAccessError
	}
	return memd.StatusSuccess
}

// onDocument is like onVBucket, but first checks the key and the privilege.
func (r request) onDocument(privilege Privileges, handle func(*vbucket) reply) reply {
	longest := maxKeyBytes
	if r.CollectionID != 0 {
		longest = maxKeyBytesNamed
	}
	if len(r.Key) == 0 || len(r.Key) > longest {
		return status(memd.StatusInvalidArgs)
	}
	if int(r.Vbucket) >= len(r.cluster.vbuckets) {
		return status(memd.StatusNotMyVBucket)
	}
	if code := r.authorize(r.CollectionID, privilege); code != memd.StatusSuccess {
		return status(code)
	}
	// A named collection is looked up in the vBucket, before the warmup is considered.
	hasCopy := r.server.phase != NoVBuckets && slices.Contains(r.cluster.vbuckets[r.Vbucket].chain, r.server)
	response := r.onVBucket(handle)
	if r.CollectionID != 0 && !hasCopy {
		return response
	}
	missing := response.status == memd.StatusKeyNotFound || response.status == memd.StatusNotMyVBucket
	if missing && r.server.phase != Serving {
		return status(memd.StatusTmpFail)
	}
	return response
}

// onVBucket calls handle if the request's vBucket is active on this server.
func (r request) onVBucket(handle func(*vbucket) reply) reply {
	v := r.server.owned(int(r.Vbucket))
	if v == nil || r.server.phase == NoVBuckets {
		return reply{status: memd.StatusNotMyVBucket, value: r.server.config(true)}
	}
	return handle(v)
}

func (r request) documentKey() documentKey { return documentKey{r.CollectionID, string(r.Key)} }

func (r request) read(v *vbucket) reply {
	doc := v.get(r.documentKey(), r.cluster.options.Now())
	switch {
	case v.recommitting(r.documentKey()):
		return status(memd.StatusSyncWriteReCommitInProgress)
	case doc == nil:
		return status(memd.StatusKeyNotFound)
	case r.cluster.full && time.Since(time.Unix(0, int64(doc.cas))) > residentTime:
		return status(memd.StatusTmpFail)
	case r.Command == memd.CmdSubDocMultiLookup:
		return r.lookup(doc)
	}
	return reply{cas: doc.cas, extras: binary.BigEndian.AppendUint32(nil, doc.flags), value: doc.value}
}

// readReplica handles GET_REPLICA. A replica does not show a durable write until it has the commit.
func (r request) readReplica() reply {
	if r.server.owned(int(r.Vbucket)) != nil {
		return reply{status: memd.StatusNotMyVBucket, value: r.server.config(true)}
	}
	doc := r.cluster.vbuckets[r.Vbucket].onReplica(r.documentKey())
	if doc == nil {
		return status(memd.StatusKeyNotFound)
	}
	return reply{cas: doc.cas, extras: binary.BigEndian.AppendUint32(nil, doc.flags), value: doc.value}
}

// lookup handles the sub-document lookup with which gocb reads a document along with its expiry.
func (r request) lookup(doc *document) reply {
	const headerBytes = 4
	response := reply{cas: doc.cas}
	for specs := r.Value; len(specs) > 0; {
		end := headerBytes + int(binary.BigEndian.Uint16(specs[2:]))
		var result []byte
		switch path := string(specs[headerBytes:end]); path {
		case "$document.exptime":
			result = strconv.AppendUint(nil, uint64(r.cluster.clientDate(doc.expiry)), 10)
		case "$document.flags":
			result = strconv.AppendUint(nil, uint64(doc.flags), 10)
		case "":
			result = doc.value
		default:
			return status(memd.StatusNotSupported)
		}
		code := memd.StatusSuccess
		if len(result) == 0 {
			code = memd.StatusSubDocPathNotFound
			response.status = memd.StatusSubDocBadMulti
		}
		response.value = binary.BigEndian.AppendUint16(response.value, uint16(code))
		response.value = binary.BigEndian.AppendUint32(response.value, uint32(len(result)))
		response.value = append(response.value, result...)
		specs = specs[end:]
	}
	return response
}

// levelOf returns a request's durability level, or zero.
func levelOf(p *memd.Packet) memd.DurabilityLevel {
	if p.DurabilityLevelFrame == nil {
		return 0
	}
	return p.DurabilityLevelFrame.DurabilityLevel
}

// write handles SET, ADD, REPLACE and DELETE.
func (r request) write(v *vbucket) reply {
	c := r.cluster
	m := &mutation{key: r.documentKey(), level: levelOf(r.Packet)}
	if code := r.admit(v, m); code != memd.StatusSuccess {
		return status(code)
	}
	// As on the real server, a CAS is a hybrid clock in nanoseconds, so none is reused after a rollback.
	cas := max(c.lastCAS+1, uint64(time.Now().UnixNano()))
	c.lastCAS = cas
	if r.Command != memd.CmdDelete {
		m.after = &document{
			value: r.Value, cas: cas,
			flags:  binary.BigEndian.Uint32(r.Extras),
			expiry: c.expiryDate(binary.BigEndian.Uint32(r.Extras[4:])),
		}
	}
	if m.level == 0 {
		return r.commit(v, m, cas)
	}
	timeout := defaultDurableTimeout
	if r.DurabilityTimeoutFrame != nil {
		timeout = r.DurabilityTimeoutFrame.DurabilityTimeout
	}
	deadline := time.Now().Add(timeout)
	v.pending[m.key] = m
	return reply{resume: func() reply { return r.awaitMajority(v, m, cas, deadline) }}
}

// admit returns the status with which the server refuses a write, or success. The order is the real server's, which
// reads a document before it deletes it.
func (r request) admit(v *vbucket, m *mutation) memd.StatusCode {
	c := r.cluster
	condition := r.checkCondition(v.get(m.key, c.options.Now()))
	switch {
	case r.Command == memd.CmdDelete && v.recommitting(m.key):
		return memd.StatusSyncWriteReCommitInProgress
	case r.Command == memd.CmdDelete:
		return cmp.Or(condition, r.checkDurability(v, m))
	case len(r.Value) > maxValueBytes:
		return memd.StatusTooBig
	case r.server.phase != Serving:
		return memd.StatusTmpFail
	case r.Command == memd.CmdReplace && r.Cas == 0 && condition == memd.StatusKeyNotFound:
		return condition
	case c.full && (r.Command != memd.CmdAdd || condition == memd.StatusSuccess):
		condition = memd.StatusTmpFail
	}
	return cmp.Or(r.checkDurability(v, m), condition)
}

// checkCondition checks the command and its CAS against the current document, which may be nil.
func (r request) checkCondition(old *document) memd.StatusCode {
	switch {
	case old == nil && (r.Cas != 0 || r.Command == memd.CmdReplace || r.Command == memd.CmdDelete):
		return memd.StatusKeyNotFound
	case old != nil && (r.Command == memd.CmdAdd || r.Cas != 0 && r.Cas != old.cas):
		return memd.StatusKeyExists
	}
	return memd.StatusSuccess
}

// checkDurability checks that the write can reach its level, and that no other durable write is in its way.
func (r request) checkDurability(v *vbucket, m *mutation) memd.StatusCode {
	switch {
	case m.level > memd.DurabilityLevelMajority && r.cluster.options.Ephemeral:
		return memd.StatusDurabilityInvalidLevel
	case m.level != 0 && !v.durabilityPossible():
		return memd.StatusDurabilityImpossible
	case v.pending[m.key] != nil:
		return memd.StatusSyncWriteInProgress
	}
	return memd.StatusSuccess
}

// awaitMajority commits or aborts a pending write, or keeps waiting.
func (r request) awaitMajority(v *vbucket, m *mutation, cas uint64, deadline time.Time) reply {
	switch {
	case v.pending[m.key] != m || m.inherited: // another server has taken over
		return status(memd.StatusSyncWriteAmbiguous)
	case v.majority(v.reaches):
		return r.commit(v, m, cas)
	case !v.durabilityPossible() || time.Now().After(deadline):
		delete(v.pending, m.key)
		return status(memd.StatusSyncWriteAmbiguous)
	}
	return reply{resume: func() reply { return r.awaitMajority(v, m, cas, deadline) }}
}

// commit applies a write and acknowledges it, with a mutation token if the client has asked for them.
func (r request) commit(v *vbucket, m *mutation, cas uint64) reply {
	v.commit(m)
	response := reply{cas: cas}
	if r.withTokens {
		response.extras = binary.BigEndian.AppendUint64(nil, v.uuid)
		response.extras = binary.BigEndian.AppendUint64(response.extras, m.prepared)
	}
	return response
}

// SetMaxTTL changes Options.MaxTTL.
func (c *Cluster) SetMaxTTL(ttl time.Duration) { c.update(func() { c.options.MaxTTL = ttl }) }

// SetBucketMaxTTL changes Options.BucketMaxTTL.
func (c *Cluster) SetBucketMaxTTL(ttl time.Duration) {
	c.update(func() { c.options.BucketMaxTTL = ttl })
}

func seconds(d time.Duration) int64 { return int64(d / time.Second) }

// expiryDate converts a request's expiry to a Unix time by the cluster's clock, and applies the maximum TTL.
func (c *Cluster) expiryDate(expiry uint32) int64 {
	now := c.options.Now().Unix()
	date := int64(expiry)
	switch {
	case expiry > relativeExpiry:
		date += c.aheadOfClients()
	case expiry > 0:
		date += now
	}
	limit := now + seconds(cmp.Or(c.options.MaxTTL, c.options.BucketMaxTTL))
	if limit > now && (date == 0 || date > limit) {
		return limit
	}
	return date
}

// clientDate converts a document's expiry to the system clock.
func (c *Cluster) clientDate(expiry int64) uint32 {
	if expiry == 0 {
		return 0
	}
	return uint32(expiry - c.aheadOfClients())
}

// aheadOfClients returns the offset of the cluster's clock from the system clock, in seconds.
func (c *Cluster) aheadOfClients() int64 {
	return int64(time.Until(c.options.Now()).Round(time.Second) / time.Second)
}
