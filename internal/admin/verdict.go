package admin

import (
	"fmt"
	"slices"
	"strings"

	"klatch/internal/telemetry/health"
	"klatch/proto"
)

// Verdict summarizes the cluster's health.
type Verdict struct {
	Well     bool      `json:"well"`
	Sentence string    `json:"sentence"`
	Ready    string    `json:"ready"` // ready count, plus any node that is starting or draining
	Troubles []Trouble `json:"troubles,omitempty"`
}

// Trouble is a problem that affects one or more nodes.
type Trouble struct {
	Name  string   `json:"name"`  // a health.Kind name, "failed" or "silent"
	Nodes []string `json:"nodes"` // affected nodes
	Text  string   `json:"text"`  // description and remedy
}

// String returns the affected nodes and the text.
func (t Trouble) String() string { return enumerate(t.Nodes) + ": " + t.Text }

// Problems that are observed by peers rather than self-reported.
const (
	failed = "failed"
	silent = "silent"
)

// judge assesses the cluster's health.
func judge(nodes []Node) Verdict {
	var troubles []Trouble
	note := func(name, node, text string) {
		i := slices.IndexFunc(troubles, func(t Trouble) bool { return t.Name == name })
		if i < 0 {
			i = len(troubles)
			troubles = append(troubles, Trouble{Name: name, Text: text})
		}
		troubles[i].Nodes = append(troubles[i].Nodes, node)
	}
	ready, moving := 0, ""
	for _, n := range nodes {
		switch {
		case !n.Alive:
			note(failed, n.Name, "") // the text needs all their names
			continue
		case n.Silent:
			note(silent, n.Name, "it is alive but not reporting its status: "+
				"check its log and the load on its machine")
		case n.Ready:
			ready++
		case n.Meta.State == proto.Draining:
			moving = ", and " + n.Name + " is draining"
		case len(n.Problems) == 0:
			moving = ", and " + n.Name + " is starting"
		}
		for _, p := range n.Problems {
			note(p.Name, n.Name, p.Text)
		}
	}
	for i, t := range troubles {
		if t.Name == failed {
			troubles[i].Text = adviseOnFailed(t.Nodes)
		}
	}
	// List a lost quorum first: the failed nodes are only its cause, and the store errors its effect. A lack of CPU
	// time comes next, because it makes the store and the network look slow.
	for _, kind := range []health.Kind{health.CPULow, health.NoQuorum} {
		if i := slices.IndexFunc(troubles, func(t Trouble) bool { return t.Name == kind.Name }); i > 0 {
			troubles = slices.Concat(troubles[i:i+1], troubles[:i], troubles[i+1:])
		}
	}
	v := Verdict{Well: len(troubles) == 0, Sentence: "All is well.", Troubles: troubles}
	switch {
	case !v.Well:
		v.Sentence = troubles[0].headline(len(nodes))
	case ready == 0:
		v.Sentence = "The cluster is starting."
	}
	switch {
	case ready == 0:
		v.Ready = "No node is ready" + moving + "."
	case ready < len(nodes):
		v.Ready = fmt.Sprintf("%d of %d nodes are ready%s.", ready, len(nodes), moving)
	case ready == 1:
		v.Ready = "1 node is ready."
	default:
		v.Ready = fmt.Sprintf("All %d nodes are ready.", ready)
	}
	return v
}

// adviseOnFailed returns what to do about failed nodes.
func adviseOnFailed(names []string) string {
	const remove = "klatch members remove "
	if len(names) == 1 {
		return "it crashed or is partitioned: start it again. If it is gone for good, run " + remove + names[0]
	}
	return "they crashed or are partitioned: start them again. If they are gone for good, run " +
		remove + strings.Join(names, "; "+remove)
}

// headline describes the problem without its remedy.
func (t Trouble) headline(nodes int) string {
	who := enumerate(t.Nodes)
	has := " has"
	does := " does"
	if len(t.Nodes) > 1 {
		has, does = " have", " do"
	}
	switch t.Name {
	case failed:
		return who + has + " failed."
	case silent:
		return who + does + " not report."
	}
	what, _, _ := strings.Cut(t.Text, ": ")
	if len(t.Nodes) == nodes || t.Name == health.NoQuorum.Name {
		return Sentence(what)
	}
	return who + ": " + what + "."
}

// enumerate joins names in prose style: "n1, n2 and n3".
func enumerate(names []string) string {
	if len(names) < 2 {
		return strings.Join(names, "")
	}
	return strings.Join(names[:len(names)-1], ", ") + " and " + names[len(names)-1]
}

// Sentence turns a log-style message into a sentence by capitalizing it and adding a period.
func Sentence(text string) string {
	if text == "" {
		return ""
	}
	text = strings.TrimSuffix(text, ".") + "."
	if first, _, _ := strings.Cut(text[:len(text)-1], " "); strings.ContainsAny(first, "0123456789-_./") {
		return text // starts with a node, setting or file name
	}
	return strings.ToUpper(text[:1]) + text[1:]
}
