package admin

import (
	"fmt"
	"slices"
	"strings"

	"github.com/dustin/go-humanize/english"

	"klatch/internal/telemetry/health"
	"klatch/proto"
)

// Verdict summarizes the cluster's health.
type Verdict struct {
	Well     bool      `json:"well"`
	Sentence string    `json:"sentence"`
	Ready    string    `json:"ready"`              // ready count, plus any node that is starting or draining
	Problems []Problem `json:"problems,omitempty"` // worst first
}

// Problem is a health problem, with the nodes that it affects.
type Problem struct {
	Name  string   `json:"name"`  // a health.Kind name, "failed" or "silent"
	Nodes []string `json:"nodes"` // affected nodes
	Text  string   `json:"text"`  // description and remedy
}

// String returns the affected nodes and the text.
func (p Problem) String() string { return english.WordSeries(p.Nodes, "and") + ": " + p.Text }

// Problems that are observed by peers rather than self-reported.
const (
	failed = "failed"
	silent = "silent"
)

// unranked stands for the problems of modules and of later releases.
const unranked = ""

// worstFirst ranks the problems by their harm to users. Within a group, a cause precedes its effects.
var worstFirst = []string{
	// Requests fail.
	health.StoreRestoring.Name, health.StoreLost.Name, health.StoreReplaced.Name, health.SecretDiffers.Name,
	health.Bootstrapping.Name, health.NoQuorum.Name,
	health.StoreDown.Name, health.StandbyMissing.Name, health.StoreReadOnly.Name, health.StorePartial.Name,
	health.CPULow.Name,
	// Data is lost.
	health.StoreCorrupt.Name,
	// Writes are refused, or soon will be.
	health.CompactionDenied.Name, health.StoreFull.Name, health.QuotaFull.Name,
	// A node is out of service, and the others do its work.
	health.OtherCluster.Name, failed, health.OtherStore.Name, health.StoreKey.Name, health.NameTaken.Name,
	health.ClockOff.Name, health.Unreachable.Name, health.MemberFailed.Name, health.DiskSlow.Name, health.Isolated.Name,
	health.StoreDegraded.Name, health.StoreWaiting.Name, silent,
	// The caches fail, or lose values. A failed node or link is usually the cause.
	health.CacheUnavailable.Name, health.CacheFull.Name,
	// Requests fail, but a stranger can cause this, and must not be able to hide a failed node.
	health.TokensRefused.Name, health.SpaceScarce.Name,
	// The harm is over. This warning lasts for 15 minutes after every restore, and must not hide a new failure.
	health.StoreRolledBack.Name,
	// Requests may soon fail, or data is at risk.
	health.DiskLow.Name, health.FilesLow.Name, health.StoreUnconfirmed.Name, health.MemberAway.Name, unranked,
	health.InvalidationsUnstored.Name, health.StoreUnsafe.Name, health.QuotasIgnored.Name, health.NetworkFile.Name,
	// The setup needs attention.
	health.PeerUnregistered.Name, health.PeerUnreachable.Name, health.ClocksDiffer.Name, health.SettingsDiffer.Name,
	health.FileRefused.Name, health.UDPBlocked.Name,
}

// rank returns a problem's position in worstFirst.
func rank(name string) int {
	if i := slices.Index(worstFirst, name); i >= 0 {
		return i
	}
	return slices.Index(worstFirst, unranked)
}

// judge assesses the cluster's health.
func judge(nodes []Node) Verdict {
	var problems []Problem
	note := func(name, node, text string) {
		i := slices.IndexFunc(problems, func(p Problem) bool { return p.Name == name })
		if i < 0 {
			i = len(problems)
			problems = append(problems, Problem{Name: name, Text: text})
		}
		problems[i].Nodes = append(problems[i].Nodes, node)
	}
	ready, moving := 0, ""
	var removable []string
	for _, n := range nodes {
		switch {
		case !n.Alive && isRelayed(nodes, n.Name): // it has not failed; this node reports the broken link
			continue
		case !n.Alive:
			note(failed, n.Name, "") // the text needs all their names
			if n.FailedFor >= health.LastResortDelay {
				removable = append(removable, n.Name)
			}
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
	has := func(kind health.Kind) bool {
		return slices.ContainsFunc(problems, func(p Problem) bool { return p.Name == kind.Name })
	}
	if has(health.NoQuorum) {
		removable = nil // a removal needs a quorum too
	}
	for i, p := range problems {
		if p.Name == failed {
			problems[i].Text = adviseOnFailed(p.Nodes, removable)
		}
	}
	slices.SortStableFunc(problems, func(a, b Problem) int { return rank(a.Name) - rank(b.Name) })
	v := Verdict{Well: len(problems) == 0, Sentence: "All is well.", Problems: problems}
	switch {
	case !v.Well:
		v.Sentence = problems[0].headline(len(nodes))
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
	case has(health.MemberAway): // a stopped voter is not among the nodes
		v.Ready = fmt.Sprintf("%d nodes are ready.", ready)
	default:
		v.Ready = fmt.Sprintf("All %d nodes are ready.", ready)
	}
	return v
}

// isRelayed reports whether this node reaches the named one through other members.
func isRelayed(nodes []Node, name string) bool {
	return slices.ContainsFunc(nodes, func(n Node) bool { return n.Self && slices.Contains(n.Relayed, name) })
}

// adviseOnFailed returns what to do about failed nodes. It suggests a removal only for those in removable.
func adviseOnFailed(names, removable []string) string {
	text := "it crashed or is partitioned, and rejoins by itself once it responds: wait, " +
		"and check its machine and the network. If it has stopped, start it again"
	if len(names) > 1 {
		text = "they crashed or are partitioned, and rejoin by themselves once they respond: wait, " +
			"and check their machines and the network. If they have stopped, start them again"
	}
	if len(removable) == 0 {
		return text
	}
	const remove = "klatch members remove "
	return fmt.Sprintf("%s. Only if %s will never return, run %s",
		text, health.NameNodes(removable), remove+strings.Join(removable, "; "+remove))
}

// headline describes the problem without its remedy.
func (p Problem) headline(nodes int) string {
	who := health.NameNodes(p.Nodes)
	has := " has"
	does := " does"
	if len(p.Nodes) > 1 {
		has, does = " have", " do"
	}
	switch p.Name {
	case failed:
		return who + has + " failed."
	case silent:
		return who + does + " not report."
	}
	what := health.Symptom(p.Text)
	if len(p.Nodes) == nodes || p.Name == health.NoQuorum.Name {
		return Sentence(what)
	}
	return who + ": " + what + "."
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
