package cluster

import (
	"net"
	"strings"
)

// These are the reasons to refuse a message from a sender that is not a member.
const (
	rejectLabel      = "label"      // the sender belongs to another cluster
	rejectKey        = "key"        // the sender has another secret, or none
	rejectName       = "name"       // the sender's name is not the name of a klatch node
	rejectRelease    = "release"    // the sender has no protocol version in common with this node
	rejectUnreadable = "unreadable" // the message is damaged, or another program sent it
)

// rejectLines lists texts in memberlist's log that show a refused message. memberlist reports refused messages only in its
// log.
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

// rejectAdvice tells the operator what to check, for each reason.
var rejectAdvice = map[string]string{
	rejectLabel:      "it belongs to another cluster; if it should be a member of this one, start both with the same --cluster",
	rejectKey:        "its secret differs from the secret of this node; if it should be a member, copy the secret file of this node to it",
	rejectName:       "a program that is not klatch sends memberlist messages to this node",
	rejectRelease:    "its release differs too much from the release of this node; upgrade in smaller steps",
	rejectUnreadable: "another program may have sent it, or it was damaged on its way",
}

// parseRejection returns why a message was refused, and the host that sent it. It reports false if the log line is not about a
// refused message.
func parseRejection(text string) (reason, host string, ok bool) {
	for _, m := range rejectLines {
		if strings.Contains(text, m.text) {
			_, from, _ := strings.Cut(text, "from=")
			if host, _, err := net.SplitHostPort(from); err == nil {
				return m.reason, host, true // without the port, because one host may use many ports
			}
			return m.reason, from, true
		}
	}
	return "", "", false
}
