package actions

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"klatch/cluster"
	"klatch/proto"
)

type memberList []cluster.Member

func (m memberList) Members() []cluster.Member { return slices.Clone(m) }

func (memberList) Invoke(context.Context, string, cluster.MethodSpec, []byte) ([]byte, error) {
	return nil, errors.ErrUnsupported
}

func TestOwnersFollowAChangeOfMembers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		members := memberList{{Name: "old", Alive: true, Meta: proto.NodeMeta{State: proto.Ready}}}
		node := NewTurns(Options{Node: "self", Peers: members, IDOf: func(name string) string { return name }})
		for _, want := range []string{"old", "new"} {
			if got := node.owners(ann)[0]; got != want {
				t.Errorf("owner = %s, want %s", got, want)
			}
			members[0].Name = "new"
			time.Sleep(rosterLife)
		}
	})
}

func TestOwnersFollowTheClients(t *testing.T) {
	member := func(name, http string) cluster.Member {
		return cluster.Member{Name: name, Alive: true, Meta: proto.NodeMeta{State: proto.Ready, HTTP: http}}
	}
	servers := memberList{member("a", ":1"), member("b", ":1"), member("c", ":1"), member("d", ":1"), member("go", "")}
	programs := memberList{member("a", ""), member("b", ""), {Name: "d"}}
	for _, test := range []struct {
		members memberList
		sticky  string
		want    []string
	}{
		{servers, "", []string{"d", "b", "a", "c", "self"}}, // the example in docs/contributing/clients.md
		{programs, "", []string{"b", "a", "self"}},
		{programs, "a", []string{"a", "self"}},
		{programs, "d", []string{"b", "a", "self"}},
		{nil, "", []string{"self"}},
	} {
		node := NewTurns(Options{Node: "self", Peers: test.members, IDOf: func(name string) string { return name }})
		if got := node.owners(Affinity{Key: "secret", Sticky: test.sticky}); !slices.Equal(got, test.want) {
			t.Errorf("owners among %v, sticky %q = %v, want %v", test.members, test.sticky, got, test.want)
		}
	}
}
