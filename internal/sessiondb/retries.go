package sessiondb

import (
	"slices"

	"klatch/proto"
)

// maxSaves is the number of saves whose retries a session recognizes. Keeping them in its record spares each save the
// read and the transaction of an idempotency record.
const maxSaves = 32

// hasSaved reports whether request is among the latest saves of the record.
func hasSaved(record *proto.Session, request string) bool {
	return request != "" && slices.Contains(record.Saves, digest(request))
}

// rememberSave adds request, unless it is empty, to the latest saves of the record.
func rememberSave(record *proto.Session, request string) {
	if request != "" {
		kept := record.Saves[max(len(record.Saves)+1-maxSaves, 0):]
		record.Saves = slices.Concat(kept, []uint64{digest(request)})
	}
}
