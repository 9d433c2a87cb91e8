package cbnode

import (
	"cmp"
	"crypto/rand"
	"encoding/binary"
	"encoding/json"
	"slices"
	"strconv"

	"github.com/couchbase/gocbcore/v10/memd"
)

const (
	scanIDBytes = 16

	cmdGetFailoverLog memd.CmdCode = 0x96
)

// getSeqnos returns the highest sequence number of each vBucket that is active on this server.
func (r request) getSeqnos() (response reply) {
	if r.privileges&(Read|OtherCollection) == 0 {
		return status(memd.StatusAccessError)
	}
	for id := range r.cluster.vbuckets {
		if v := r.server.owned(id); v != nil {
			response.value = binary.BigEndian.AppendUint16(response.value, uint16(id))
			response.value = binary.BigEndian.AppendUint64(response.value, v.seqno)
		}
	}
	return response
}

// getFailoverLog returns the vBucket's UUID. It needs a role on the whole bucket, for which Manage stands.
func (r request) getFailoverLog(v *vbucket) reply {
	if r.privileges&Manage == 0 {
		return status(memd.StatusAccessError)
	}
	entry := make([]byte, 16) // the UUID, and the sequence number at which it began
	binary.BigEndian.PutUint64(entry, v.uuid)
	return reply{value: entry}
}

// scan is a range scan in progress, on a snapshot of one vBucket's disk.
type scan struct {
	disk documents
	keys []documentKey // those that remain, in order, including those of tombstones
}

// scanRequest is the value of RANGE_SCAN_CREATE.
type scanRequest struct {
	Collection   string
	KeysOnly     bool `json:"key_only"`
	Range        struct{ Start, End []byte }
	Requirements *struct {
		UUID    uint64 `json:"vb_uuid,string"`
		Seqno   uint64
		Timeout int `json:"timeout_ms"`
	} `json:"snapshot_requirements"`
}

func (r request) createScan(v *vbucket) reply {
	var spec scanRequest
	if r.Datatype != uint8(memd.DatatypeFlagJSON) || json.Unmarshal(r.Value, &spec) != nil {
		return status(memd.StatusInvalidArgs)
	}
	collection, err := strconv.ParseUint(cmp.Or(spec.Collection, "0"), 16, 32)
	if err != nil || !spec.KeysOnly || spec.Range.End == nil || r.cluster.options.Ephemeral {
		return status(memd.StatusNotSupported)
	}
	if code := r.authorize(uint32(collection), Scan); code != memd.StatusSuccess {
		return status(code)
	}
	if code := spec.awaitDisk(v); code != memd.StatusSuccess {
		return status(code)
	}
	s := &scan{disk: v.onDisk()}
	from, to := string(spec.Range.Start), string(spec.Range.End)
	for key := range s.disk {
		if key.collection == uint32(collection) && from <= key.key && key.key <= to {
			s.keys = append(s.keys, key)
		}
	}
	if len(s.keys) == 0 {
		return status(memd.StatusKeyNotFound)
	}
	slices.SortFunc(s.keys, func(a, b documentKey) int { return cmp.Compare(a.key, b.key) })
	id := rand.Text()[:scanIDBytes]
	r.scans[id] = s
	return reply{value: []byte(id)}
}

// awaitDisk checks the snapshot requirements. If the client is willing to wait, the disk catches up at once.
func (spec scanRequest) awaitDisk(v *vbucket) memd.StatusCode {
	required := spec.Requirements
	if required == nil {
		return memd.StatusSuccess
	}
	v.advance()
	if required.Timeout > 0 {
		v.persisted = max(v.persisted, min(required.Seqno, v.seqno))
	}
	switch {
	case required.UUID != v.uuid:
		return memd.StatusRangeScanVbUUIDNotEqual
	case required.Seqno > v.persisted:
		return memd.StatusTmpFail
	}
	return memd.StatusSuccess
}

// continueScan returns the next items of a scan, or cancels it.
func (r request) continueScan(*vbucket) reply {
	id := string(r.Extras[:scanIDBytes])
	s := r.scans[id]
	delete(r.scans, id)
	switch {
	case s == nil:
		return status(memd.StatusKeyNotFound)
	case r.Command == memd.CmdRangeScanCancel:
		return reply{}
	}
	wanted := int(binary.BigEndian.Uint32(r.Extras[scanIDBytes:]))
	response := reply{status: memd.StatusRangeScanComplete, extras: make([]byte, 4)} // the format of keys only
	for i, key := range s.keys {
		r.cluster.scanned++
		if s.disk[key] == nil {
			continue
		}
		response.value = binary.AppendUvarint(response.value, uint64(len(key.key)))
		response.value = append(response.value, key.key...)
		wanted--
		if wanted == 0 {
			s.keys = s.keys[i+1:]
			r.scans[id] = s
			response.status = memd.StatusRangeScanMore
			break
		}
	}
	return response
}
