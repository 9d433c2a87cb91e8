package events

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"klatch/proto"
)

func pick[T any](r *rand.Rand, from ...T) T { return from[r.IntN(len(from))] }

// Subscribers with overlapping and repeated topics come and go. Asking each of them is the model.
func TestIndexAgreesWithScan(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	l := New(proto.Sender{Incarnation: 1}, time.Now)
	topics := []string{"tenant", "session:a", "session:b", "document:a", "user:a", "user:b", "url:/a", "url:/b*"}
	var open []*Subscriber
	for range 2000 {
		names := make([]string, 1+r.IntN(4))
		for i := range names {
			names[i] = pick(r, topics...)
		}
		open = append(open, subscribe(t, l, pick(r, "x", "y"), "", names...))
		if len(open) > 20 {
			i := r.IntN(len(open))
			open[i].Close()
			open = slices.Delete(open, i, i+1)
		}
		kind := pick(r, proto.KindSession, proto.KindDocument)
		e := proto.Event{
			Key:  proto.NewKey(pick(r, "x", "y"), kind, pick(r, "a", "b", "c")),
			User: pick(r, "", "a", "c"),
			URLs: pick(r, nil, []string{"/a"}, []string{"/c", "/bb"}, []string{"/*"}),
		}
		var want []*Subscriber
		for _, s := range open {
			if s.covers(e) {
				want = append(want, s)
			}
		}
		got := slices.Collect(l.index.subscribersOf(e))
		missed := func(s *Subscriber) bool { return !slices.Contains(got, s) }
		if len(got) != len(want) || slices.ContainsFunc(want, missed) {
			t.Fatalf("subscribersOf(%+v) = %v, want %v in any order", e, got, want)
		}
	}
	l.Close()
	for i, b := range l.index.buckets {
		if len(b) > 0 {
			t.Errorf("bucket %d has %d closed subscribers, want none", i, len(b))
		}
	}
}

func BenchmarkPublishBesideIdleSubscribers(b *testing.B) {
	for _, idle := range []int{0, 600, maxSubscribers} {
		b.Run(fmt.Sprint(idle), func(b *testing.B) {
			l := New(proto.Sender{Incarnation: 1}, time.Now)
			defer l.Close()
			for i := range idle {
				subscribe(b, l, "default", "", fmt.Sprint("user:", i))
			}
			e := proto.Event{Key: proto.NewKey("default", proto.KindSession, "a"), Cause: proto.Changed, User: "ann"}
			for b.Loop() {
				e.Previous, e.Version = e.Version, e.Version+1
				l.Publish(e, func(proto.Event) {})
			}
		})
	}
}
