package pubsub

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"klatch/proto"
)

type subscriberFunc func(Message)

func (f *subscriberFunc) Deliver(m Message) { (*f)(m) }
func (f *subscriberFunc) Missed(string)     { (*f)(Message{Payload: []byte{gap}}) }

// gap is the payload that a subscriberFunc gets for a call of Missed.
const gap = 255

func TestMatchTimeoutIsAGap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var h Hub
		var got []byte
		slow := subscriberFunc(func(m Message) {
			time.Sleep(2 * matchTimeout)
			got = append(got, m.Payload[0])
		})
		h.Subscribe("t", Pattern, "*a?", &slow)
		h.Subscribe("t", Pattern, "*?b", &slow)
		h.Publish("t", Message{Channel: strings.Repeat("a", 1<<20) + "b", Payload: []byte{1}})
		if want := []byte{1, gap}; !slices.Equal(got, want) {
			t.Errorf("delivered %v, want %v", got, want)
		}
	})
}

func TestReceiveDoesNotWaitForCostlyPatterns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var h Hub
		var got []byte
		slow := subscriberFunc(func(m Message) { // the sleep stands for slow matching
			time.Sleep(time.Second)
			got = append(got, m.Payload[0])
		})
		h.Subscribe("t", Pattern, strings.Repeat("*", 2000), &slow)
		began := time.Now()
		for i := range byte(10) {
			channel, payload := []byte("cheap"), make([]byte, maxBacklogBytes/8)
			if payload[0] = i; i == 0 {
				channel = make([]byte, 2000)
			}
			h.Receive(proto.Sender{}, encode(opMessage, Channel, []byte("t"), channel, payload), began)
		}
		if waited := time.Since(began); waited > 0 {
			t.Errorf("Receive waited for %v", waited)
		}
		time.Sleep(time.Minute)
		if want := []byte{0, gap, 8, 9}; !h.tenant("t").messages.idle() || !slices.Equal(got, want) {
			t.Errorf("delivered %v, want a gap where the backlog overflowed: %v", got, want)
		}
	})
}
