package drift

import (
	"context"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vmihailenco/msgpack/v5"
	"go.uber.org/zap"

	"klatch/cluster"
	"klatch/internal/telemetry/health"
	"klatch/proto"
)

// peers serves the settings of its members. The first call fails.
type peers struct {
	members  []cluster.Member
	settings map[string]Settings
	called   []string
}

func (p *peers) add(name string, alive bool, s Settings) {
	p.members = append(p.members, cluster.Member{Name: name, Alive: alive, Meta: proto.NodeMeta{Settings: s.Digest()}})
	p.settings[name] = s
}

func (p *peers) Members() []cluster.Member { return p.members }

func (p *peers) Invoke(_ context.Context, member string, _ cluster.MethodSpec, _ []byte) ([]byte, error) {
	p.called = append(p.called, member)
	if len(p.called) == 1 {
		return nil, cluster.ErrUnreachable
	}
	return msgpack.Marshal(p.settings[member])
}

func TestWatchComparesCommonKeysOfLiveMembers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		own := Settings{"a": "1", "b": "1"}
		p := &peers{settings: map[string]Settings{}}
		p.add("same", true, own)
		p.add("failed", false, Settings{"a": "2"})
		p.add("odd", true, Settings{"a": "1", "b": ""})
		p.add("other-modules", true, Settings{"b": "1", "c": "1"})
		problems := health.New(zap.NewNop())
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		var local Local
		local.Store(&own)
		local.Watch(ctx, p, problems)

		const want = "settings: b is 1 here and empty on odd."
		if got := problems.Now(); len(got) != 1 || !strings.Contains(got[0].Text, want) {
			t.Errorf("problems = %v, want %q", got, want)
		}
		if want := []string{"odd", "other-modules", "odd"}; !slices.Equal(p.called, want) {
			t.Errorf("calls = %v, want %v", p.called, want)
		}
	})
}
