package node_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"klatch/internal/events"
	"klatch/internal/sessiondb"
	"klatch/internal/sessiondb/rules"
	"klatch/internal/telemetry/health"
	"klatch/internal/testkit/netsim"
	"klatch/proto"
)

// linkWorkload breaks one link at a time, among three nodes or ten. First it checks what gossip must carry around such
// a link in a quiet cluster. Then it checks all guarantees under a load that is too much for gossip.
func linkWorkload(s *simulation) {
	s.rig = makeRig(s.t, []int{3, 10}[s.seed%2], netsim.Options{Seed: s.seed, Conditions: healthyNetwork})
	s.sticky = s.random.IntN(2) == 0
	s.begin()

	s.network.SetConditions(healthyNetwork)
	order := s.random.Perm(len(s.nodes))
	s.wantRelaying(s.nodes[order[0]], s.nodes[order[1]])

	s.network.SetConditions(s.conditions)
	s.until = time.Now().Add(chaosTime / 2)
	s.useRecords(breakLink, breakLink, cutLink)
}

// breakLink is like cutLink in both directions, and may outlast the failure detectors.
func breakLink(s *simulation, nodes []*machine, d time.Duration) {
	s.logf("the link between %s and %s is broken for %s", nodes[0].name, nodes[1].name, 2*d)
	s.breakLink(nodes[0], nodes[1])
	time.Sleep(2 * d)
	s.network.Heal()
}

// wantRelaying breaks the link between two nodes. What happens on a must still reach the clients of b.
func (s *simulation) wantRelaying(a, b *machine) {
	id := a.create("0")
	time.Sleep(time.Second + upTo(s.random, time.Second))
	topic, err := events.ParseTopic(proto.DefaultTenant, "session:"+id)
	noError(s.t, err)
	subscriber, err := b.running().events.Subscribe([]events.Topic{topic}, "")
	noError(s.t, err)
	defer subscriber.Close()

	s.logf("the link between %s and %s breaks", a.name, b.name)
	s.breakLink(a, b)
	s.wantLogoutToEndStream(a, b) // before a has noticed
	time.Sleep(lag)
	drain(subscriber) // until then, a reset is possible

	var want []string
	for i := range 10 {
		want = append(want, a.write(id, fmt.Sprint(i+1)).String())
		time.Sleep(pick(s.random, 0, 10*time.Millisecond, 500*time.Millisecond))
	}
	if got := drain(subscriber); !slices.Equal(got, want) {
		s.t.Errorf("found by the subscriber: got the events %v, want %v", got, want)
	}
	s.wantLogoutToEndStream(a, b)
	s.await(10*time.Second, "the status says that the link is relayed", func() bool {
		return slices.ContainsFunc(a.running().problems.Now(), func(p health.Problem) bool {
			return strings.Contains(p.Text, b.name+" is broken, so notifications are relayed")
		})
	})

	s.network.Heal()
	s.heal()
	if got := drain(subscriber); !slices.Equal(got, []string{"reset"}) {
		s.t.Errorf("found by the subscriber: got %v when the link healed, want one reset", got)
	}
}

// wantLogoutToEndStream logs a user out on a, in one of the possible ways, while the user has a stream open on b.
func (s *simulation) wantLogoutToEndStream(a, b *machine) {
	ctx := s.t.Context()
	id := a.logInOld("dora")
	loaded, err := b.running().sessions.Load(ctx, id, sessiondb.LoadOptions{})
	noError(s.t, err)
	request := pick(s.random, "DELETE /v1/sessions/"+id, "DELETE /v1/users/dora/sessions")
	s.clients.Go(func() {
		time.Sleep(time.Millisecond) // the stream is open
		if _, err := a.running().call(ctx, defaultSite, request, ""); err != nil {
			s.t.Error(err)
		}
	})
	defer s.clients.Wait()
	limit, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	err = b.running().sessions.InFlight.Watch(limit, loaded.Stored().Value.Key, loaded.Record(), false)
	if !errors.Is(err, rules.ErrGone) {
		s.t.Errorf("found by the stream: after %s, it ends with %v, want ErrGone", request, err)
	}
}

// drain returns the version of each event, or "reset", until none has arrived for two seconds.
func drain(subscriber *events.Subscriber) (received []string) {
	for {
		ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
		event, err := subscriber.Next(ctx)
		cancel()
		switch {
		case err != nil:
			return received
		case event.Reset:
			received = append(received, "reset")
		default:
			received = append(received, event.Version.String())
		}
	}
}
