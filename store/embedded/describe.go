package embedded

import (
	"context"
	"fmt"
	"strings"
	"time"

	"klatch/internal/telemetry/health"
	"klatch/store"
	"klatch/store/internal/remote"
)

var _ store.Describer = (*nodeStore)(nil)

// Describe implements store.Describer.
func (s *nodeStore) Describe(context.Context) string {
	if !s.Connected() {
		text := s.waitsFor()
		if !s.joined() && !s.expectsBootstrap() { // not logged: usually its peers are just starting
			text += "; if there is none, run klatch init on one machine"
		}
		return strings.ToUpper(text[:1]) + text[1:] + "."
	}
	text := describe(s.KnownPeers(), s.peering.Voters)
	if saved := s.clusterID.get(); saved.ClusterID != "" {
		text += " The cluster was created on " + created(saved) + "."
	}
	return text
}

// waitsFor describes what this node is waiting for before it can use the store.
func (s *nodeStore) waitsFor() string {
	if text := s.otherCluster(); text != "" {
		return text
	}
	if text := s.bootstrapStatus.Load(); text != nil && !s.joined() {
		return *text
	}
	if text := s.progress.get().corruption; text != "" {
		return text
	}
	if voters := remote.Names(s.KnownPeers(), isVoter); len(voters) > 0 {
		return fmt.Sprintf("this node waits for more of the nodes that have the data: %s", list(voters))
	}
	if s.progress.get().data.revision > 0 {
		return fmt.Sprintf("this node is checking its peers for newer data, for at most %s: %s",
			aloneTimeout, strings.Join(s.peering.Seeds, ", "))
	}
	text := "this node has no data yet and waits for its cluster: " + strings.Join(s.peering.Seeds, ", ")
	if s.joined() {
		return s.adviseWithoutData(text)
	}
	return text
}

// lastResortDelay is a variable so that tests can shorten it.
var lastResortDelay = health.LastResortDelay

// adviseWithoutData adds advice to the text of a node that has no data, and waits for an existing cluster.
func (s *nodeStore) adviseWithoutData(text string) string {
	text += "; check that the cluster's nodes are running and reachable"
	if s.peering.Problems.Lasted(health.StoreWaiting) < lastResortDelay {
		return text
	}
	return text + "; " + adviseEmpty(s.dir)
}

// inKubernetes qualifies the advice to stop a node, which Kubernetes would restart at once.
const inKubernetes = "in Kubernetes, follow docs/operations/kubernetes.md#recovering-from-lost-volumes"

// adviseEmpty returns recovery advice for a directory that was part of a cluster but has no data. klatch init rejects
// such a directory.
func adviseEmpty(dir string) string {
	return fmt.Sprintf("only if no node has the data any more, run klatch store recover --empty %s on one machine, "+
		"and restore a backup", dir)
}

// describe summarizes which nodes hold the data and which failures the store tolerates. limit is store.voters.
func describe(peers []peer, limit int) string {
	if len(peers) == 0 {
		return "The data is on other nodes."
	}
	// A learner is named once it has started.
	hasData := func(p peer) bool { return !p.Learner || isUp(p) && p.Name != "" }
	all := remote.Names(peers, hasData)
	voters := remote.Names(peers, isVoter)
	away := remote.Names(peers, isVoter, not(isUp))
	absence := describeAbsent(remote.Filter(peers, isVoter, not(isUp)))
	text := "The data is on " + list(all)
	spare := (len(voters)-1)/2 - len(away) // how many more voters may fail
	switch {
	case len(all) > 1 && len(voters) == 1 && spare == 0 && limit == 1:
		return fmt.Sprintf("%s. If %s fails, writes stop until it returns, because store.voters is 1.",
			text, voters[0])
	case len(all) == 1 && spare == 0 && limit == 1:
		return text + " only, because store.voters is 1. Set it to 3 on three machines, " +
			"so that any one of them may fail."
	case len(voters) == 1 && spare == 0 && count(peers, isExpected) >= 3:
		return fmt.Sprintf("%s. Until the other nodes have caught up, writes depend on %s.", text, voters[0])
	case len(all) == 1 && spare == 0:
		return text + " only. Run klatch on two more machines to tolerate one failure."
	case spare < 0 && len(away) == 1:
		return fmt.Sprintf("%s. %s, so writes stop until it returns.", text, absence)
	case spare == -1:
		return fmt.Sprintf("%s. %s, so writes stop until one of them returns.", text, absence)
	case spare < 0:
		return fmt.Sprintf("%s. %s, so writes stop until %d of them return.", text, absence, -spare)
	case len(voters) == 1:
		return fmt.Sprintf("%s. If %s fails, writes stop until it returns; run a third node, "+
			"with as much memory, on the load balancer's host.", text, voters[0])
	case len(away) == 0 && spare == 0:
		return fmt.Sprintf("%s. If %s fails, writes stop until it returns.",
			text, strings.Join(voters, " or "))
	case len(away) > 0 && spare < 1:
		return fmt.Sprintf("%s. %s. If another node fails, writes stop until one returns.",
			text, absence)
	case len(away) > 0 && spare == 1:
		return fmt.Sprintf("%s. %s; any one of the others may fail.", text, absence)
	case spare == 1:
		return text + "; any one of them may fail."
	default:
		return fmt.Sprintf("%s; any %d of them may fail.", text, spare)
	}
}

// electionGrace is how long a member may be unreachable, or the store leaderless, before it counts as a failure.
const electionGrace = 2 * time.Second

func isMissing(p peer) bool { return p.Departed || p.Away > electionGrace }

// missing describes the unreachable members if the store still has a quorum but, because of them, no fault tolerance.
func missing(peers []peer) string {
	voters := count(peers, isVoter)
	absent := count(peers, isVoter, isMissing)
	isAway := func(p peer) bool { return isMissing(p) && (!p.Learner || (voters == 1 && !p.Departed)) }
	away := remote.Filter(peers, isAway)
	if len(away) == 0 || (voters-1)/2 != absent {
		return ""
	}
	advice := "wait, and check the process, the machine and the network there"
	if count(away, not(isDeparted)) == 0 {
		advice = "start " + list(remote.Names(away)) + " again before you stop the next node"
	}
	text := fmt.Sprintf("the store cannot tolerate another failure, because %s: %s", describeAbsent(away), advice)
	overdue := remote.Names(peers, isAway, func(p peer) bool { return p.Away >= lastResortDelay })
	if len(overdue) == 0 {
		return text
	}
	return fmt.Sprintf("%s. Only if %s will never return, start a replacement, "+
		"or shrink the cluster with klatch members remove %[2]s", text, overdue[0])
}

// lostQuorum returns the names of the missing voters if the remaining ones do not form a quorum.
func lostQuorum(peers []peer) []string {
	if hasQuorum(peers, not(isMissing)) {
		return nil
	}
	return remote.Names(peers, isVoter, isMissing)
}

// explainNoQuorum describes a loss of quorum. klatch status uses the part before the colon as its headline.
func (s *nodeStore) explainNoQuorum(absent []string) string {
	text := "the store has no quorum, so writes fail. Wait for its voters to return: the store then heals " +
		"by itself. Check the process, the machine and the network of " + list(absent)
	if s.peering.Problems.Lasted(health.NoQuorum) < lastResortDelay {
		return text
	}
	return fmt.Sprintf("%s. Only if the data there is lost for good, stop all remaining nodes (%s) and "+
		"run klatch store recover %s, which can lose the latest writes", text, inKubernetes, s.dir)
}

// reportNoQuorum reports a loss of quorum caused by the absent voters, or clears the problem if there are none.
func (s *nodeStore) reportNoQuorum(absent []string) {
	text := ""
	switch {
	case len(absent) == 0:
	case s.otherCluster() != "": // klatch status would blame the cluster that works
	case s.peering.Problems.Has(health.SecretDiffers):
		text = "the store has no quorum, so writes fail: correct the cluster secret, and start " + list(absent)
	default:
		text = s.explainNoQuorum(absent)
	}
	s.peering.Problems.Revise(health.NoQuorum, text)
}

// describeAbsent says which of the members have stopped gracefully, and which are unresponsive.
func describeAbsent(absent []peer) string {
	var clauses []string
	if stopped := remote.Names(absent, isDeparted); len(stopped) == 1 {
		clauses = append(clauses, stopped[0]+" has stopped")
	} else if len(stopped) > 1 {
		clauses = append(clauses, list(stopped)+" have stopped")
	}
	if silent := remote.Names(absent, not(isDeparted)); len(silent) > 0 {
		clauses = append(clauses, describeUnreachable(silent))
	}
	return strings.Join(clauses, ", and ")
}

// describeUnreachable formats a message that the named nodes are unresponsive.
func describeUnreachable(names []string) string {
	if len(names) == 1 {
		return names[0] + " is unreachable"
	}
	return list(names) + " are unreachable"
}

// list returns "a", "a and b", or "a, b and c".
func list(words []string) string {
	if len(words) < 2 {
		return strings.Join(words, "")
	}
	last := len(words) - 1
	return strings.Join(words[:last], ", ") + " and " + words[last]
}
