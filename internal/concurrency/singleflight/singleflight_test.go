package singleflight

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

type read struct{ Call }

func at(began time.Time) func() *read { return func() *read { return &read{Begin(began)} } }

func TestJoinHonorsCutoff(t *testing.T) {
	began := time.Now()
	for name, test := range map[string]struct {
		cutoff Cutoff
		leader bool
	}{
		"none":             {Cutoff{}, false},
		"before the call":  {Cutoff{After: began.Add(-1)}, false},
		"at the same time": {Cutoff{After: began}, true},
		"young enough":     {Cutoff{MaxAge: time.Second, Now: began.Add(time.Second)}, false},
		"too old":          {Cutoff{MaxAge: time.Second, Now: began.Add(time.Second + 1)}, true},
	} {
		var g Group[string, *read]
		first, _ := g.Join("k", Cutoff{}, at(began))
		second, leader := g.Join("k", test.cutoff, at(began))
		if leader != test.leader || (second != first) != test.leader {
			t.Errorf("%s: Join: leader = %t, new call = %t, want %t", name, leader, second != first, test.leader)
		}
	}
}

func TestRemoveKeepsReplacement(t *testing.T) {
	var g Group[string, *read]
	old, _ := g.Join("k", Cutoff{}, at(time.Now()))
	g.Forget("k")
	next, leader := g.Join("k", Cutoff{}, at(time.Now()))
	if !leader {
		t.Fatal("Join after Forget: leader = false, want true")
	}
	if g.Remove("k", old); g.Get("k") != next {
		t.Errorf("Get after removing the old call = %p, want %p", g.Get("k"), next)
	}
	if g.Remove("k", next); g.Get("k") != nil {
		t.Errorf("Get after removing the new call = %p, want nil", g.Get("k"))
	}
}

func TestWaitOutlivesOtherWaiters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		call, failure := Begin(time.Now()), errors.New("failure")
		time.AfterFunc(time.Minute, func() { call.Finish(failure) })
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := call.Wait(ctx); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Wait with a timeout = %v, want %v", err, context.DeadlineExceeded)
		}
		if err := call.Wait(t.Context()); err != nil || call.Err() != failure {
			t.Errorf("Wait, Err = %v, %v, want nil, %v", err, call.Err(), failure)
		}
	})
}
