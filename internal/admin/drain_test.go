package admin

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"klatch/cluster"
	"klatch/internal/node/agent"
	"klatch/proto"
	"klatch/store/embedding"
)

// sight is what n1 sees of n2 for two seconds.
type sight struct {
	gossip *cluster.Member
	holder *embedding.Member
}

// watcher is the node n1. The last of its sights lasts.
type watcher struct {
	agent.Node
	Cluster
	began  time.Time
	sights []sight
}

func (w watcher) now() sight {
	return w.sights[min(int(time.Since(w.began)/(2*time.Second)), len(w.sights)-1)]
}

func (watcher) Ready() (bool, string) { return true, "ready" }

func (w watcher) Members() (members []cluster.Member) {
	if m := w.now().gossip; m != nil {
		members = append(members, *m)
	}
	return members
}

func (w watcher) StoreMembers() (holders []embedding.Member) {
	if m := w.now().holder; m != nil {
		holders = append(holders, *m)
	}
	return holders
}

func TestAwaitStoppedEndsWhenTheHostMayBeSwitchedOff(t *testing.T) {
	in := func(state proto.NodeState) sight {
		return sight{gossip: &cluster.Member{Name: "n2", Alive: true, Meta: proto.NodeMeta{State: state}}}
	}
	ready, draining, crashed := in(proto.Ready), in(proto.Draining), sight{gossip: &cluster.Member{Name: "n2"}}
	handingOver := sight{holder: &embedding.Member{Name: "n2", Responds: true, Leaving: true}}
	departed := sight{holder: &embedding.Member{Name: "n2", Departed: true}}
	abandoned := sight{holder: &embedding.Member{Name: "n2", Leaving: true}}
	for name, c := range map[string]struct {
		sights []sight
		want   string
	}{
		"leaves":             {[]sight{ready, draining, draining, draining, crashed, {}}, "<nil>"},
		"stays a voter":      {[]sight{draining, handingOver, handingOver, handingOver, departed}, "<nil>"},
		"crashes":            {[]sight{draining, crashed}, "keep its disk"},
		"fails to hand over": {[]sight{draining, handingOver, abandoned}, "keep its disk"},
		"is restarted":       {[]sight{draining, ready}, "n2 is running"},
	} {
		synctest.Test(t, func(t *testing.T) {
			w := watcher{began: time.Now(), sights: c.sights}
			err := (&Service{Node: w, Cluster: w}).AwaitStopped(t.Context(), "n2")
			if !strings.Contains(fmt.Sprint(err), c.want) || w.now() != c.sights[len(c.sights)-1] {
				t.Errorf("%s: AwaitStopped() = %v after %s, want %q at the end", name, err, time.Since(w.began), c.want)
			}
		})
	}
}
