package cluster

import (
	"net"
	"strings"
)

// Reasons for rejecting a message from a non-member.
const (
	rejectLabel      = "label"      // the sender belongs to another cluster
	rejectKey        = "key"        // the sender has a different secret, or none
	rejectName       = "name"       // the sender's name is not a klatch member name
	rejectRelease    = "release"    // the sender has no protocol version in common with this node
	rejectUnreadable = "unreadable" // the message is corrupt or came from another program
)

// rejectLines are the memberlist log fragments that indicate a rejected message. memberlist reports rejections nowhere
// else.
var rejectLines = []struct{ reason, text string }{
	{rejectLabel, "with unacceptable label"},
	{rejectKey, "Decrypt packet failed"},
	{rejectKey, "no installed keys could decrypt"},
	{rejectKey, "encryption is configured but"},
	{rejectName, errNotKlatch.Error()},
	{rejectRelease, "is incompatible"},
	{rejectUnreadable, errCompressed.Error()},
	{rejectUnreadable, errTooLong.Error()},
	{rejectUnreadable, "label header"},
	{rejectUnreadable, "Failed to decode"},
	{rejectUnreadable, "not supported"},
	{rejectUnreadable, "invalid msgType"},
	{rejectUnreadable, "missing message type"},
	{rejectUnreadable, "packet too short"},
}

// rejectAdvice maps each reason to a hint for the operator.
var rejectAdvice = map[string]string{
	rejectLabel: "it belongs to another cluster; " +
		"if it should be a member of this one, start both with the same --cluster",
	rejectKey: "its secret differs from the secret of this node; " +
		"if it should be a member, copy the secret file of this node to it",
	rejectName:       "a program that is not klatch sends memberlist messages to this node",
	rejectRelease:    "its release differs too much from the release of this node; upgrade in smaller steps",
	rejectUnreadable: "another program may have sent it, or it was corrupted in transit",
}

// parseRejection extracts the reason and the sending host from a log line. It returns false if the line is not about a
// rejected message.
func parseRejection(text string) (reason, host string, ok bool) {
	for _, m := range rejectLines {
		if strings.Contains(text, m.text) {
			_, from, _ := strings.Cut(text, "from=")
			if host, _, err := net.SplitHostPort(from); err == nil {
				return m.reason, host, true // drop the port, which varies between connections
			}
			return m.reason, from, true
		}
	}
	return "", "", false
}
