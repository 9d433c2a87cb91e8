package cbnode

import (
	"cmp"
	"crypto/rand"
	"encoding/binary"
	"encoding/json"
	"hash/crc32"
	"slices"
	"strconv"

	"github.com/couchbase/gocbcore/v10/memd"
)

const scanIDBytes = 16

// createScan starts a scan of the keys of one vbucket, from an inclusive start to an exclusive end.
func (n *Node) createScan(p *memd.Packet) reply {
	var request struct {
		Collection string
		KeyOnly    bool `json:"key_only"`
		Range      struct {
			Start []byte
			End   []byte `json:"excl_end"`
		}
	}
	if json.Unmarshal(p.Value, &request) != nil || !request.KeyOnly || request.Range.End == nil {
		return status(memd.StatusNotSupported)
	}
	collection, err := strconv.ParseUint(cmp.Or(request.Collection, "0"), 16, 32)
	if err != nil || !n.manifest.has(uint32(collection)) {
		return status(memd.StatusCollectionUnknown)
	}
	keys := n.documents.keys(uint32(collection), func(key string) bool {
		return string(request.Range.Start) <= key && key < string(request.Range.End) &&
			(crc32.ChecksumIEEE([]byte(key))>>16&0x7fff)%vbuckets == uint32(p.Vbucket)
	})
	if len(keys) == 0 {
		return status(memd.StatusKeyNotFound)
	}
	id := rand.Text()[:scanIDBytes]
	n.scans.Store(id, keys)
	return reply{value: []byte(id)}
}

// continueScan returns the next keys of a scan, or cancels it.
func (n *Node) continueScan(p *memd.Packet) reply {
	id := string(p.Extras[:min(len(p.Extras), scanIDBytes)])
	found, ok := n.scans.LoadAndDelete(id)
	switch {
	case !ok:
		return status(memd.StatusKeyNotFound)
	case p.Command == memd.CmdRangeScanCancel:
		return reply{}
	case len(p.Extras) != scanIDBytes+12:
		return status(memd.StatusInvalidArgs)
	}
	keys := found.([]string)
	r := reply{status: memd.StatusRangeScanComplete, extras: []byte{0, 0, 0, 0}} // the format of keys only
	if limit := int(binary.BigEndian.Uint32(p.Extras[scanIDBytes:])); limit > 0 && limit < len(keys) {
		n.scans.Store(id, keys[limit:])
		keys, r.status = keys[:limit], memd.StatusRangeScanMore
	}
	for _, key := range keys {
		r.value = append(binary.AppendUvarint(r.value, uint64(len(key))), key...)
	}
	return r
}

// keys returns the matching keys of a collection's live documents, in order.
func (d *documents) keys(collection uint32, match func(string) bool) (keys []string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	now := d.now()
	for key := range d.byKey {
		if _, live := d.live(key, now); live && key.collection == collection && match(key.key) {
			keys = append(keys, key.key)
		}
	}
	slices.Sort(keys)
	return keys
}
