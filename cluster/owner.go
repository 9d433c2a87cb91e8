package cluster

import (
	"hash/fnv"
)

// Ready returns the names of the live members that serve requests.
func Ready(p Peers) (names []string) {
	for _, m := range p.Members() {
		if m.Serves() {
			names = append(names, m.Name)
		}
	}
	return names
}

// Owner returns the member that is responsible for a key, chosen by rendezvous hashing: when a member joins or leaves,
// only its own keys move. Nodes can disagree about the members, so use it to avoid duplicate work, never for mutual
// exclusion.
func Owner(members []string, key string) (owner string) {
	var highest uint64
	for _, name := range members {
		hash := fnv.New64a()
		_, _ = hash.Write([]byte(key)) // never fails
		_, _ = hash.Write([]byte(name))
		if sum := mix(hash.Sum64()); owner == "" || sum > highest {
			owner, highest = name, sum
		}
	}
	return owner
}

// mix is the finalizer of MurmurHash3. Without it, the last bytes of the input would hardly affect the high bits of an
// FNV hash.
func mix(h uint64) uint64 {
	h = (h ^ h>>33) * 0xff51afd7ed558ccd
	h = (h ^ h>>33) * 0xc4ceb9fe1a85ec53
	return h ^ h>>33
}
