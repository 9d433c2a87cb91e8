package node_test

import (
	"strconv"
	"strings"
	"testing"
	"time"

	"klatch/cluster"
	"klatch/internal/record"
	"klatch/internal/sessiondb"
)

const newValue = `{"attributes":{"value":"new"}}`

// logInOld creates a session of the user with the value "old".
func (c *machine) logInOld(user string) (id string) {
	s, err := c.running().sessions.Create(c.rig.t.Context(), sessiondb.Draft{
		User: user, Attributes: map[string]sessiondb.Value{"value": sessiondb.Bytes([]byte("old"))},
	})
	c.rig.must(err)
	return s.ID()
}

// servesOld reports whether a client without a version gets a session with the value "old".
func (c *machine) servesOld(id string) bool {
	s, err := c.running().sessions.Load(c.rig.t.Context(), id, sessiondb.LoadOptions{Passive: true})
	if err != nil {
		return false
	}
	value, _ := s.Get("value")
	return string(value.Data) == "old"
}

func TestConfirmWaitsOnceUntilAPeerBypassesItsCache(t *testing.T) {
	t.Parallel()
	faults := map[string]func(r *rig, writer, peer *machine){
		"partition":       func(r *rig, writer, peer *machine) { r.network.Partition(addrs(writer), addrs(peer)) },
		"nothing arrives": func(r *rig, writer, peer *machine) { r.network.Cut(writer.addr, peer.addr) },
		"nothing returns": func(r *rig, writer, peer *machine) { r.network.Cut(peer.addr, writer.addr) },
		"writer written off": func(r *rig, writer, peer *machine) {
			r.network.Partition(addrs(writer), addrs(peer))
			writer.faults.disconnect(false)
			time.Sleep(writtenOff + 100*time.Millisecond)
			writer.faults.set(0, 0, false)
			time.Sleep(300 * time.Millisecond) // the circuit breaker closes
		},
	}
	requests := map[string]string{
		"POST /v1/sessions/ID/save?confirm":      newValue,
		"DELETE /v1/sessions/ID?confirm":         "",
		"DELETE /v1/users/NAME/sessions?confirm": "",
	}
	for name, begin := range faults {
		for request, body := range requests {
			t.Run(name+", "+request, func(t *testing.T) {
				inRig(t, 2, func(r *rig) {
					writer, peer := r.nodes[0], r.nodes[1]
					ids := []string{writer.logInOld("0"), writer.logInOld("1"), writer.logInOld("2")}
					time.Sleep(2 * cluster.MaxLag)
					begin(r, writer, peer)
					limit := cluster.MaxLag + time.Second // a peer that can still send is late after a second
					for i, id := range ids {
						peer.read(id, record.Session)
						began := time.Now()
						got, err := writer.running().call(r.t.Context(), defaultSite,
							strings.NewReplacer("ID", id, "NAME", strconv.Itoa(i)).Replace(request), body)
						r.must(err)
						if peer.servesOld(id) || len(got.unconfirmed()) > 0 {
							r.t.Fatalf("write %d is not in effect on the peer; unconfirmed: %v", i, got.unconfirmed())
						}
						if limit -= time.Since(began); limit < 0 {
							r.t.Fatalf("write %d ended %v after the shared deadline", i, -limit)
						}
					}
					r.network.Heal()
					r.awaitWhole(30 * time.Second)
				})
			})
		}
	}
}

func TestConfirmCoversASaveThatAFailedNodeHasApplied(t *testing.T) {
	t.Parallel()
	inRig(t, 3, func(r *rig) {
		id := r.cacheEverywhere("old")
		first, retry, peer := r.nodes[0], r.nodes[1], r.nodes[2]
		r.network.Cut(first.addr, peer.addr)
		request := "POST /v1/sessions/" + id + "/save"
		r.must(second(first.running().call(r.t.Context(), defaultSite, request, newValue, "Idempotency-Key: k")))
		request += "?confirm"
		r.must(second(retry.running().call(r.t.Context(), defaultSite, request, newValue, "Idempotency-Key: k")))
		if peer.servesOld(id) {
			r.t.Error("the peer serves the old value after the retry, want the new one")
		}
	})
}
