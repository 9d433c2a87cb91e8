package races

import (
	"strings"
	"testing"
)

func raceOf(attribute, framework, second string, first ...string) Entry {
	e := overwritten(attribute, Route{Framework: framework, Method: "POST", Path: second})
	for _, path := range first {
		e.First = append(e.First, Route{Framework: framework, Method: "POST", Path: path})
	}
	return e
}

func TestAdviceIsOneSettingOrSaysWhatElseEndsTheRace(t *testing.T) {
	foreign := raceOf("cart", "django", "/pay", "/cart")
	foreign.Unlockable = true
	for _, c := range []struct {
		entries       []Entry
		setting, cure string
	}{
		{[]Entry{raceOf("cart", "express", "/pay", "/cart/:id")}, `lockPaths: ["/cart", "/pay"]`, ""},
		{[]Entry{raceOf("cart", "tomcat", "/pay.do", "/cart/item-{id}")}, `lockPaths="/cart,/pay.do"`, ""},
		{[]Entry{raceOf("cart", "django", "/cart/<int:id>/add/", "/cart/")}, `"LOCK_PATHS": ["/cart"]`, ""},
		{
			[]Entry{raceOf("cart", "asgi", "/pay", "/cart"), raceOf("seats", "asgi", "/book", "/pay")},
			`lock_paths=["/book", "/cart", "/pay"]`, "",
		},
		{[]Entry{raceOf("cart", "express", "/pay", "/:lang/basket-add")}, "", "/:lang/basket-add has no fixed prefix"},
		{[]Entry{raceOf("cart", "flask", "/", "/*/cart")}, "", "with lock():"},
		{[]Entry{raceOf("cart", "webflux", "/pay", "/cart")}, "", "ReactiveSessionLock.call"},
		{[]Entry{raceOf("cart", "express", "/pay", "")}, "", "code outside a known route"},
		{[]Entry{raceOf("cart", "express", "/pay")}, "", "not known yet"},
		{[]Entry{foreign}, "", "the request's cookie. Lock the lines that use the attribute: with session.lock():"},
		{[]Entry{raceOf("", "express", "/poll", "/poll")}, "", "needs no cure"},
	} {
		all := Summarize(c.entries)
		if got := strings.Join(LockPaths(all), "\n"); got != c.setting {
			t.Errorf("%+v: setting = %q, want %q", c.entries, got, c.setting)
		}
		if got := all[0].Cure(); !strings.Contains(got, c.cure) || (got == "") != (c.cure == "") {
			t.Errorf("%+v: cure = %q, want %q", c.entries, got, c.cure)
		}
	}
}
