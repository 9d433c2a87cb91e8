package cluster

import (
	"slices"
	"strings"
)

// Reasons for rejecting a message from a non-member.
const (
	rejectLabel      = "label"      // the sender belongs to another cluster
	rejectKey        = "key"        // the sender has a different secret
	rejectName       = "name"       // the sender's name is not a klatch member name
	rejectRelease    = "release"    // the sender has no protocol version in common with this node
	rejectUnreadable = "unreadable" // the message is corrupt or came from another program
)

// rejection describes one reason for rejecting a message.
type rejection struct {
	reason    string
	fragments []string // substrings of memberlist's log lines; it reports rejections nowhere else
	advice    string   // for the operator
}

var rejections = []rejection{{
	rejectLabel,
	[]string{"with unacceptable label"},
	"it belongs to another cluster; if it should be a member of this one, start both with the same --cluster",
}, {
	rejectKey,
	[]string{"Decrypt packet failed", "no installed keys could decrypt"},
	"its secret differs from the secret of this node; " +
		"if it should be a member, give both the same secret file, or, with a network store, give neither one",
}, {
	rejectName,
	[]string{errNotKlatch.Error()},
	"a program that is not klatch sends memberlist messages to this node",
}, {
	rejectRelease,
	[]string{"is incompatible"},
	"its release differs too much from the release of this node; upgrade in smaller steps",
}, {
	rejectUnreadable,
	[]string{
		errCompressed.Error(), errTooLong.Error(), "label header", "Failed to decode", "not supported",
		"invalid msgType", "missing message type", "packet too short", "receive: encryption is configured but",
	},
	"another program may have sent it, or it was corrupted in transit",
}}

// containsAny reports whether text contains one of the fragments.
func containsAny(text string, fragments ...string) bool {
	return slices.ContainsFunc(fragments, func(fragment string) bool { return strings.Contains(text, fragment) })
}
