package cbnode

import (
	"encoding/binary"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/couchbase/gocbcore/v10/memd"
)

// firstCollectionID is the first ID that is not reserved.
const firstCollectionID = 8

// manifest has the IDs of the bucket's scopes and collections, by "scope" and "scope.collection".
type manifest map[string]uint32

func newManifest(collections []string) manifest {
	m := manifest{"_default": 0, "_default._default": 0}
	for _, path := range collections {
		scope, _, _ := strings.Cut(path, ".")
		m.add(scope)
		m.add(path)
	}
	return m
}

// uid returns the number of changes so far.
func (m manifest) uid() uint32 { return uint32(len(m) - 2) }

func (m manifest) has(path string) bool {
	_, ok := m[path]
	return ok
}

func (m manifest) hasID(id uint32) bool { return slices.Contains(slices.Collect(maps.Values(m)), id) }

// add creates a scope or a collection, unless it exists.
func (m manifest) add(path string) {
	if !m.has(path) {
		m[path] = firstCollectionID + m.uid()
	}
}

func hexadecimal(n uint32) string { return fmt.Sprintf("%x", n) }

// getCollectionID handles COLLECTIONS_GET_CID.
func (r request) getCollectionID() reply {
	m := r.cluster.manifest
	path := string(r.Value)
	scope, _, _ := strings.Cut(path, ".")
	switch {
	case !m.has(scope):
		return status(memd.StatusScopeUnknown)
	case !m.has(path) || !r.privileges.seesCollections():
		return status(memd.StatusCollectionUnknown)
	}
	extras := binary.BigEndian.AppendUint64(nil, uint64(m.uid()))
	return reply{extras: binary.BigEndian.AppendUint32(extras, m[path])}
}

// getManifest handles COLLECTIONS_GET_MANIFEST.
func (r request) getManifest() reply {
	m := r.cluster.manifest
	collections := map[string][]object{}
	for path, id := range m {
		if scope, name, ok := strings.Cut(path, "."); ok && r.privileges.seesCollections() {
			collection := object{"uid": hexadecimal(id), "name": name}
			if ttl := r.cluster.options.MaxTTL; ttl != 0 {
				collection["maxTTL"] = seconds(max(ttl, 0)) // the data service has 0 for the REST API's -1
			}
			collections[scope] = append(collections[scope], collection)
		}
	}
	scopes := []object{}
	for name, list := range collections {
		scopes = append(scopes, object{"uid": hexadecimal(m[name]), "name": name, "collections": list})
	}
	return reply{value: mustJSON(object{"uid": hexadecimal(m.uid()), "scopes": scopes})}
}
