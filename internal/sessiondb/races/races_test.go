package races

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"
)

var noon = time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC)

func overwritten(attribute string, route Route) Entry {
	return Entry{Attribute: attribute, Route: route, Counts: Counts{Overwritten: 1}, Last: noon}
}

func TestMaskKeepsProgrammersNames(t *testing.T) {
	for _, name := range []string{
		"cart", "accessTokenExpiry", "oauth2_token", "userUUID", "SPRING_SECURITY_SAVED_REQUEST", "2fa", "корзина",
		"scopedTarget.shoppingCart", "_auth_user_id", "struts.tokens.token", "webflowConversationContainer",
		"org.springframework.security.oauth2.client.web.HttpSessionOAuth2AuthorizedClientRepository.AUTHORIZED_CLIENTS",
	} {
		if got := MaskName(name); got != name {
			t.Errorf("MaskName(%q) = %q, want it unchanged", name, got)
		}
	}
}

func TestMaskHidesRandomTokens(t *testing.T) {
	const samples = 2000
	random := rand.New(rand.NewPCG(1, 2))
	base62 := lowercase + uppercase + digits
	for _, alphabet := range []string{
		digits, digits + "abcdef", lowercase, lowercase + digits, uppercase + "234567", base62, base62 + "-_",
	} {
		shown := 0
		for range samples {
			token := make([]byte, 22+random.IntN(20))
			for i := range token {
				token[i] = alphabet[random.IntN(len(alphabet))]
			}
			masked := MaskName("state_"+string(token)) + maskPath("/reset/"+string(token)+"/confirm")
			if strings.Contains(masked, string(token[10:])) {
				shown++
			}
		}
		if shown > samples/1000 { // random letters sometimes look like a name
			t.Errorf("%d of %d tokens of the alphabet %s were shown", shown, samples, alphabet)
		}
	}
}

func TestLogMasksPaths(t *testing.T) {
	for path, want := range map[string]string{
		"/cart/:id?":                    "/cart/:id",
		"/:language/cart":               "/:language/cart",
		"/cart?coupon=a/b":              "/cart",
		"/a/ann%40example.com/KXQ7PMZD": "/a/*/*",
		"/cart/<int:id>/add/":           "/cart/<int:id>/add/",
		`/cart/(?P<id>\d+)/`:            "/cart/*",
		"/v1/pay.action;jsessionid=abc": "/v1/pay.action",
		"/users/ann@example.com/7/edit": "/users/*/*/edit",
		"/cart/item-{id}":               "/cart/item-{id}",
	} {
		log := NewLog()
		log.AddConflict("shop", overwritten("cart", Route{Path: path}))
		if got := log.Entries("shop", noon)[0].Path; got != want {
			t.Errorf("%s: got %s, want %s", path, got, want)
		}
	}
}

func FuzzConflictIsSafeToShow(f *testing.F) {
	f.Add("express", "A\"", "/a,/b\n\x1b[2J", "last\nSeen")
	f.Add("\x1b[2J", "GET", "/a//../b", "*")
	f.Add(strings.Repeat("x", 1000), "GET", strings.Repeat("/é", 500), strings.Repeat("é", 500))
	f.Fuzz(func(t *testing.T, framework, method, path, attribute string) {
		log := NewLog()
		route := Route{Framework: framework, Method: method, Path: path}
		warning := log.AddConflict("shop", overwritten(attribute, route))
		for _, text := range []string{warning, log.Entries("shop", noon)[0].Framework} {
			if len(text) > 5*maxText || strings.ContainsFunc(text, unprintable) {
				t.Errorf("got %q, want one short line", text)
			}
		}
	})
}

func TestLogSuggestsNoCureForALogin(t *testing.T) {
	log := NewLog()
	poll := Route{Framework: "express", Method: "GET", Path: "/poll"}
	got := log.AddConflict("shop", Entry{Route: poll, Counts: Counts{Dropped: 1}, Last: noon})
	want := "session conflict in GET /poll over a login, logout or expiry: " +
		"this request's change was dropped; this needs no cure"
	if got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
	if got := Summarize(log.Entries("shop", noon)); len(got) != 1 || got[0].Dropped != 1 {
		t.Errorf("got the list %v, want the dropped save", got)
	}
	if got := log.Tenants(time.Time{}); len(got) > 0 {
		t.Errorf("got the tenants %v for the node's status, want none", got)
	}
}

func TestSummarizeCombinesNodes(t *testing.T) {
	add := Route{Framework: "spring-boot", Method: "POST", Path: "/add"}
	checkout := Route{Framework: "spring-boot", Method: "POST", Path: "/checkout"}
	one, other := NewLog(), NewLog()
	one.AddConflict("shop", overwritten("cart_7", checkout))
	one.AddConflict("shop", overwritten("cart_8", checkout))
	one.AddConflict("blog", overwritten("draft", add))
	other.AddConflict("shop", Entry{"cart_9", checkout, Counts{Refused: 1}, noon.Add(-time.Minute), []Route{add}})
	other.AddConflict("shop", overwritten("cart_7", add))

	got := Summarize(slices.Concat(one.Entries("shop", noon), other.Entries("shop", noon)))
	want := []Race{{
		Attribute: "cart_*", Counts: Counts{Overwritten: 3, Refused: 1},
		Routes: []Entry{
			{"cart_*", checkout, Counts{Overwritten: 2, Refused: 1}, noon, []Route{add}}, overwritten("cart_*", add),
		},
	}}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got  %#v\nwant %#v", got, want)
	}
	if late := one.Entries("shop", noon.Add(Retention)); len(late) > 0 {
		t.Errorf("a day later: got %v, want nothing", late)
	}
}

func TestLogIsBounded(t *testing.T) {
	name := func(i int) string { return string([]byte{lowercase[i%26], lowercase[i/26%26], lowercase[i/676%26]}) }
	log := NewLog()
	log.AddConflict("shop", overwritten("cart", Route{}))
	for i := range 2 * maxEntries {
		log.AddConflict("shop", overwritten("visits", Route{Path: "/" + name(i)}))
		log.AddConflict("noisy", overwritten(name(i), Route{}))
	}
	if got := Summarize(log.Entries("shop", noon)); len(got) != 2 {
		t.Errorf("after floods of paths and of another tenant's conflicts: got %v, want cart and visits", got)
	}
	if got := len(log.Entries("noisy", noon)); got != maxConflicts {
		t.Errorf("one tenant has %d conflicts, want %d", got, maxConflicts)
	}
	for i := range 2 * maxEntries {
		log.AddConflict(fmt.Sprint(i), overwritten("cart", Route{}))
	}
	if got := len(log.Tenants(time.Time{})); got != maxEntries {
		t.Errorf("%d tenants have a conflict, want %d", got, maxEntries)
	}
	if got, want := log.Total().Overwritten, uint64(6*maxEntries+1); got != want {
		t.Errorf("total = %d, want %d", got, want)
	}
}
