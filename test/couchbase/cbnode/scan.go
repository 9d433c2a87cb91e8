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

const scanIDBytes = 16

// scan is a range scan in progress, on a snapshot of one vBucket's disk.
type scan struct {
	snapshot documents
	keys     []documentKey // those that remain, in order
	keysOnly bool
}

// scanRequest is the value of RANGE_SCAN_CREATE.
type scanRequest struct {
	Collection string
	KeysOnly   bool `json:"key_only"`
	Range      struct {
		Start        []byte
		ExclusiveEnd []byte `json:"excl_end"`
	}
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
	if err != nil || spec.Range.Start == nil || spec.Range.ExclusiveEnd == nil || r.cluster.options.Ephemeral {
		return status(memd.StatusNotSupported)
	}
	if code := r.authorize(uint32(collection), Scan); code != memd.StatusSuccess {
		return status(code)
	}
	if code := spec.awaitDisk(v); code != memd.StatusSuccess {
		return status(code)
	}
	s := &scan{snapshot: v.onDisk(), keysOnly: spec.KeysOnly}
	from, to := string(spec.Range.Start), string(spec.Range.ExclusiveEnd)
	for key := range s.snapshot {
		if key.collection == uint32(collection) && from <= key.key && key.key < to {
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
	maxItems := int(binary.BigEndian.Uint32(r.Extras[scanIDBytes:]))
	maxBytes := int(binary.BigEndian.Uint32(r.Extras[scanIDBytes+8:]))
	response := reply{status: memd.StatusRangeScanComplete, extras: []byte{0, 0, 0, 1}}
	if s.keysOnly {
		response.extras[3] = 0
	}
	for i, key := range s.keys {
		response.value = r.appendItem(response.value, s, key)
		if i+1 == maxItems || maxBytes > 0 && len(response.value) >= maxBytes {
			s.keys = s.keys[i+1:]
			r.scans[id] = s
			response.status = memd.StatusRangeScanMore
			break
		}
	}
	return response
}

func (r request) appendItem(b []byte, s *scan, key documentKey) []byte {
	if s.keysOnly {
		return appendSized(b, []byte(key.key))
	}
	doc := s.snapshot[key]
	b = binary.BigEndian.AppendUint32(b, doc.flags)
	b = binary.BigEndian.AppendUint32(b, r.cluster.clientDate(doc.expiry))
	b = binary.BigEndian.AppendUint64(b, 0) // the sequence number
	b = binary.BigEndian.AppendUint64(b, doc.cas)
	b = append(b, 0) // the data type: binary
	b = appendSized(b, []byte(key.key))
	return appendSized(b, doc.value)
}

func appendSized(b, field []byte) []byte {
	return append(binary.AppendUvarint(b, uint64(len(field))), field...)
}
