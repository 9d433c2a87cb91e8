package races

import (
	"fmt"
	"math/rand/v2"
	"net/http"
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

func TestAdviceCoversRoute(t *testing.T) {
	for _, c := range []struct{ framework, path, shown, want string }{
		{"express", "/cart/:id?", "/cart/:id", `lockPaths: ["/cart"],`},
		{"express", "/:language/cart", "/:language/cart", `lockPaths: ["POST /"],`},
		{"express", "/cart?coupon=a/b", "/cart", `lockPaths: ["/cart"],`},
		{"express", "/a/ann%40example.com/KXQ7PMZD", "/a/*/*", `lockPaths: ["/a"],`},
		{"django", "/cart/<int:id>/add/", "/cart/<int:id>/add/", `"LOCK_PATHS": ["/cart"],`},
		{"django", `/cart/(?P<id>\d+)/`, "/cart/*", `"LOCK_PATHS": ["/cart"],`},
		{"tomcat", "/v1/pay.action;jsessionid=abc", "/v1/pay.action", `lockPaths="/v1/pay.action"`},
		{"tomcat", "/users/ann@example.com/7/edit", "/users/*/*/edit", `lockPaths="/users"`},
		{"spring-boot", "/cart/item-{id}", "/cart/item-{id}", `klatch.lock-paths=/cart`},
		{Go, "/cart/{id}", "/cart/{id}", `Locking: klatch.Locking{Exclusive: []string{"/cart/"}},`},
	} {
		log := NewLog()
		log.AddConflict("shop", overwritten("cart", Route{c.framework, "POST", c.path}))
		race := Summarize(log.Entries("shop", noon), "default", nil)[0]
		if race.Routes[0].Path != c.shown || !slices.Equal(race.Lock, []string{c.want}) {
			t.Errorf("%s: got %s and %s, want %s and %s", c.path, race.Routes[0].Path, race.Lock, c.shown, c.want)
		}
	}
}

func FuzzAdviceIsSafeToPaste(f *testing.F) {
	f.Add("POST", `/a"+process.exit()+"`, "x';reboot;'")
	f.Add("A\"", "/a,/b\n\x1b[2J", "lastSeen,isAdmin")
	f.Add("GET", "/a//../b", "*")
	f.Add("GET", strings.Repeat("/é", 500), strings.Repeat("é", 500))
	f.Fuzz(func(t *testing.T, method, path, attribute string) {
		log := NewLog()
		path = "/" + strings.TrimPrefix(path, "/")
		warning := log.AddConflict("shop", overwritten(attribute, Route{Go, method, path}))
		if len(warning) > 5*maxText || strings.ContainsFunc(warning, unprintable) {
			t.Errorf("got the warning %q, want one short line", warning)
		}
		race := Summarize(log.Entries("shop", noon), "default", nil)[0]
		pattern := lockPath(race.Routes[0].Route)
		http.NewServeMux().Handle(pattern, http.NotFoundHandler()) // panics if the pattern is malformed
		name := strings.TrimSuffix(strings.TrimPrefix(race.Independent, "--session.independent '"), "'")
		if strings.ContainsAny(pattern+name, "\"'`$\\,<&\n") || name == "*" {
			t.Errorf("got the advice %q and %q", pattern, race.Independent)
		}
	})
}

func TestSummarizeCombinesNodes(t *testing.T) {
	add, checkout := Route{"tomcat", "POST", "/add"}, Route{"tomcat", "POST", "/checkout"}
	one, other := NewLog(), NewLog()
	one.AddConflict("shop", overwritten("cart_7", checkout))
	one.AddConflict("shop", overwritten("cart_8", checkout))
	one.AddConflict("blog", overwritten("draft", add))
	other.AddConflict("shop", Entry{"cart_9", checkout, Counts{Refused: 1}, noon.Add(-time.Minute)})
	other.AddWriter("shop", "cart_7", add)
	other.AddWriter("shop", "cart_7", checkout)
	other.AddWriter("shop", "language", add)

	got := Summarize(append(one.Entries("shop", noon), other.Entries("shop", noon)...), "shop", []string{"default"})
	counts := Counts{Overwritten: 2, Refused: 1}
	want := []Race{{
		Attribute: "cart_*", Counts: counts,
		Routes:      []Entry{{"cart_*", checkout, counts, noon}, {Attribute: "cart_*", Route: add}},
		Lock:        []string{`lockPaths="/add,/checkout"`},
		Independent: "klatch tenant set shop --set 'session.independent=default,cart_*'",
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
		log.AddWriter("shop", name(i), Route{})
		log.AddConflict("shop", overwritten("visits", Route{Path: "/" + name(i)}))
		log.AddConflict("noisy", overwritten(name(i), Route{}))
	}
	if got := Summarize(log.Entries("shop", noon), "default", nil); len(got) != 2 {
		t.Errorf("after floods of writes, paths and another tenant's conflicts: got %v, want cart and visits", got)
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
