package embedded_test

import (
	"fmt"
	"testing"
	"time"

	"klatch/internal/telemetry/health"
	"klatch/internal/testkit"
	"klatch/store/embedded"
)

// A recovered store has a much higher revision. Only the cluster ID shows that it does not succeed the other store.
func TestNodeWithDataOfAnotherClusterKeepsIt(t *testing.T) {
	testkit.Integration(t)
	embedded.ParallelIdle(t)
	voter, learner := pair(t)
	learner.close()
	voter.close()

	other := newCluster(t)
	other.secrets = voter.cluster.secrets
	stranger := other.node("stranger")
	stranger.open()
	stranger.awaitPut("a", "other")
	stranger.close()
	stranger.recover()
	stranger.open()
	stranger.want("a", "other")

	voter.cluster.seeds = append(voter.cluster.seeds, stranger.peering.Address)
	learner.open()
	learner.awaitText("has the data of another cluster than stranger")
	within(t, time.Minute, func() string {
		if got := learner.peering.Problems.Now(); len(got) != 1 || got[0].Kind != health.OtherCluster {
			return fmt.Sprintf("problems = %v, want only %s", got, health.OtherCluster.Name)
		}
		return ""
	})
	voter.open()
	learner.want("a", "1")
	stranger.want("a", "other")
}
