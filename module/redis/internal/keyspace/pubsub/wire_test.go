package pubsub

import (
	"testing"
	"time"

	"klatch/proto"
)

type discard struct{}

func (discard) Deliver(Message) {}
func (discard) Missed(string)   {}

func TestReceiveSurvivesMalformedPayloads(t *testing.T) {
	var h Hub
	h.Subscribe("t", Pattern, "*", discard{})
	for op := range opOverflow + 2 {
		valid := encode(op, Channel, []byte("t"), []byte("t"), []byte("*"))
		for at := range valid {
			h.Receive(proto.Sender{}, valid[:at], time.Time{})
			for _, b := range []byte{0, 1, 3, 0x7f, 0xff} {
				changed := append(append(valid[:at:at], b), valid[at+1:]...)
				h.Receive(proto.Sender{}, changed, time.Time{})
			}
		}
	}
}
