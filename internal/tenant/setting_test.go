package tenant

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"klatch/proto"
)

func TestSetChangesOneSetting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newNodes(t, 1).all[0]
		made := put(t, r, "shop", "shop.example")
		if err := r.Set(t.Context(), "shop", Condition{Version: made.Version}, "colour", "red"); err != nil {
			t.Fatal(err)
		}
		if got := *r.Find("shop.example").Value(); got != "shop red" || len(made.Settings) != 0 {
			t.Errorf("value = %q and old settings = %v, want shop red and none", got, made.Settings)
		}
		err := r.Set(t.Context(), "shop", Condition{Version: made.Version}, "colour", "blue")
		if _, failed := errors.AsType[*ConditionError](err); !failed {
			t.Errorf("Set with an old version = %v, want a ConditionError", err)
		}
		if err := r.Set(t.Context(), "blog", Condition{}, "colour", "red"); !errors.Is(err, ErrNotFound) {
			t.Errorf("Set of an unknown tenant = %v, want ErrNotFound", err)
		}
	})
}

func TestOverridesSurviveCompactionAndStayUnlisted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all := newNodes(t, 2)
		r := all.all[0]
		if err := r.Set(t.Context(), proto.DefaultTenant, Condition{}, "colour", "red"); err != nil {
			t.Fatal(err)
		}
		const large = 5 // far fewer than compactThreshold
		for i := range large {
			name := put(t, r, fmt.Sprint("t", i)).Name
			if err := r.Set(t.Context(), name, Condition{}, "document", strings.Repeat("x", 60<<10)); err != nil {
				t.Fatal(err)
			}
		}
		synctest.Wait()
		if left := len(r.current.Load().record().Recent); left != 0 {
			t.Errorf("the log has %d tenants, want it compacted because of their size", left)
		}
		all.start(t)
		for i, r := range all.all {
			if site := r.Overrides(); site == nil || *site.Value() != "default red" {
				t.Errorf("node %d: Overrides() = %+v, want the colour red", i, site)
			}
			if r.Len() != large || r.Named(proto.DefaultTenant) != nil {
				t.Errorf("node %d: the default tenant is listed", i)
			}
		}
		if _, err := r.Remove(t.Context(), proto.DefaultTenant, Condition{}); !errors.Is(err, ErrNotFound) {
			t.Errorf("Remove(default) = %v, want ErrNotFound", err)
		}
	})
}

func TestReloadKeepsUnchangedOverrides(t *testing.T) {
	r := newNodes(t, 1).all[0]
	if err := r.Set(t.Context(), proto.DefaultTenant, Condition{}, "colour", "red"); err != nil {
		t.Fatal(err)
	}
	want := r.Overrides()
	if _, err := r.reload(t.Context()); err != nil {
		t.Fatal(err)
	}
	if got := r.Overrides(); got != want {
		t.Errorf("Overrides() = %p after a reload, want the same site, %p", got, want)
	}
}
