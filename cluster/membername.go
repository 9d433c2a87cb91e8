package cluster

import (
	"strconv"
	"strings"

	"klatch/proto"
)

// memberName returns the name under which memberlist knows one boot of a node. Each start of a node is a new boot, with a new
// name, so memberlist treats a restarted node as a new node. The restarted node can join at once, at any address, even if
// memberlist still believes that the previous boot is alive.
func memberName(o proto.Sender) string { return o.Node + "." + strconv.FormatUint(o.Incarnation, 36) }

// parseMemberName splits a name into node and boot. It reports false if memberName did not make the name.
func parseMemberName(name string) (proto.Sender, bool) {
	node, digits, ok := strings.Cut(name, ".")
	incarnation, err := strconv.ParseUint(digits, 36, 64)
	if !ok || err != nil || incarnation == 0 || !nodeName.MatchString(node) {
		return proto.Sender{}, false
	}
	return proto.Sender{Node: node, Incarnation: incarnation}, true
}
