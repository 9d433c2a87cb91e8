package cluster

import (
	"strconv"
	"strings"

	"klatch/proto"
)

// memberName returns the memberlist name of an incarnation. The name changes on every start, so a restarted node is new
// to memberlist and can join immediately, at any address, even while its predecessor is still considered alive.
func memberName(o proto.Sender) string { return o.Node + "." + strconv.FormatUint(o.Incarnation, 36) }

// parseMemberName is the inverse of memberName. It returns false if name is malformed.
func parseMemberName(name string) (proto.Sender, bool) {
	node, digits, ok := strings.Cut(name, ".")
	incarnation, err := strconv.ParseUint(digits, 36, 64)
	if !ok || err != nil || incarnation == 0 || !nodeName.MatchString(node) {
		return proto.Sender{}, false
	}
	return proto.Sender{Node: node, Incarnation: incarnation}, true
}
