package session

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/cookiejar"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"klatch/internal/sessiondb"
	"klatch/internal/sessionhttp"
	"klatch/internal/testkit/fake"
	"klatch/store"
)

// serveNodes serves handler on every node. It returns their URLs and a client that shares its cookies among them.
func serveNodes(
	t *testing.T, opts sessionhttp.Policy, handler http.HandlerFunc,
) (urls []string, browser *http.Client, n *nodes) {
	t.Helper()
	n = newNodes(t, nil)
	t.Cleanup(n.close)
	for _, m := range n.all {
		server := httptest.NewServer(middleware(m, opts)(handler))
		t.Cleanup(server.Close)
		urls = append(urls, server.URL)
	}
	return urls, newBrowser(t), n
}

func newBrowser(t *testing.T) *http.Client {
	t.Helper()
	jar, err := cookiejar.New(nil)
	if err != nil {
		t.Fatal(err)
	}
	transport := &http.Transport{}
	t.Cleanup(transport.CloseIdleConnections)
	return &http.Client{Jar: jar, Transport: transport}
}

func browseTo(t *testing.T, browser *http.Client, url string) *http.Response {
	t.Helper()
	response, err := browser.Get(url)
	if err != nil {
		t.Fatal(err)
	}
	response.Body.Close()
	return response
}

func TestCurrentTypedValues(t *testing.T) {
	type cart struct{ Items []string }
	now := time.Now()
	step := 0
	urls, browser, _ := serveNodes(t, sessionhttp.Policy{}, func(w http.ResponseWriter, r *http.Request) {
		s := From(r)
		if step++; step == 1 {
			err := errors.Join(s.Set("name", "ann"), s.Set("age", 42), s.Set("member", true), s.Set("since", now),
				s.Set("cart", cart{[]string{"book"}}), s.Set("gone", 1))
			if s.Delete("gone"); err != nil {
				t.Error(err)
			}
			if err := s.Set("bad", make(chan int)); !errors.Is(err, ErrInvalid) {
				t.Errorf("Set() of a channel = %v, want ErrInvalid", err)
			}
			return
		}
		got, err := Get[cart](s, "cart")
		if s.String("name") != "ann" || s.Int("age") != 42 || !s.Bool("member") || !s.Time("since").Equal(now) ||
			err != nil || !slices.Equal(got.Items, []string{"book"}) {
			t.Errorf("got name %q, age %d, member %t, since %s, cart %v, %v; want the values that were set",
				s.String("name"), s.Int("age"), s.Bool("member"), s.Time("since"), got, err)
		}
		if s.Int("name") != 0 || s.String("age") != "" || s.Int("gone") != 0 || s.Has("gone") || !s.Has("age") {
			t.Error("a missing or mistyped value is not the zero value")
		}
		if _, err := Get[int](s, "name"); !errors.Is(err, ErrInvalid) {
			t.Errorf("Get[int]() of a string = %v, want ErrInvalid", err)
		}
		if names := s.Keys(); !slices.Equal(names, []string{"age", "cart", "member", "name", "since"}) {
			t.Errorf("Keys() = %v, want the five names in order", names)
		}
		if step == 2 {
			if popString(t, s, "name") != "ann" || s.Has("name") {
				t.Error("Pop() did not return and delete the value")
			}
			_ = s.Set("name", "ann")
		}
	})
	for _, url := range urls {
		browseTo(t, browser, url)
	}
}

func TestValueErrorsMaskKeys(t *testing.T) {
	const key = "state_4f9c2e71b8"
	_, encoding := encodeValue(key, make(chan int))
	_, decoding := decodeValue[int](key, sessiondb.JSON([]byte("true")))
	for _, err := range []error{encoding, decoding} {
		if want := `value "state_*"`; !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want an error with %s", err, want)
		}
	}
}

func TestCurrentReadCreatesNoSession(t *testing.T) {
	urls, browser, n := serveNodes(t, sessionhttp.Policy{}, func(w http.ResponseWriter, r *http.Request) {
		s := From(r)
		s.Delete("visits")
		fmt.Fprint(w, s.Int("visits"), s.Has("visits"), s.Keys(), popString(t, s, "flash"))
		if err := s.Save(r.Context()); err != nil {
			t.Error(err)
		}
	})
	if response := browseTo(t, browser, urls[0]); len(response.Cookies()) != 0 || n.store.Succeeded(fake.Put) != 0 {
		t.Errorf("got cookies %v and %d writes, want none", response.Cookies(), n.store.Succeeded(fake.Put))
	}
}

// Each request also modifies and saves its session from several goroutines. No addition may be lost.
func TestCurrentAddIsAtomic(t *testing.T) {
	for name, opts := range map[string]sessionhttp.Policy{"optimistic": {}, "exclusive": {Exclusive: always}} {
		t.Run(name, func(t *testing.T) {
			const requests, goroutines = 40, 4
			urls, browser, _ := serveNodes(t, opts, func(w http.ResponseWriter, r *http.Request) {
				s := From(r)
				if r.URL.Path == "/read" {
					items, err := Get[[]string](s, "items")
					if err != nil {
						t.Error(err)
					}
					_ = json.NewEncoder(w).Encode(map[string]int{"count": s.Int("count"), "items": len(items)})
					return
				}
				var running sync.WaitGroup
				for i := range goroutines {
					running.Go(func() {
						s.Add("count", 1)
						err := s.Append("items", strconv.Itoa(i))
						if r.URL.Path == "/saving" { // a second save conflicts if another request has come between
							err = errors.Join(err, s.Save(r.Context()))
						}
						if err != nil {
							t.Error(err)
						}
					})
				}
				running.Wait()
			})
			for i := range requests {
				browseTo(t, browser, urls[i%len(urls)]+"/saving")
			}
			var running sync.WaitGroup
			for i := range requests {
				running.Go(func() { browseTo(t, browser, urls[i%len(urls)]) })
			}
			running.Wait()
			response, err := browser.Get(urls[0] + "/read")
			if err != nil {
				t.Fatal(err)
			}
			defer response.Body.Close()
			var got struct{ Count, Items int }
			if err := json.NewDecoder(response.Body).Decode(&got); err != nil {
				t.Fatal(err)
			}
			if want := 2 * requests * goroutines; got.Count != want || got.Items != want {
				t.Errorf("got %+v, want %d of each", got, want)
			}
		})
	}
}

func TestLoginAndLogout(t *testing.T) {
	urls, phone, _ := serveNodes(t, sessionhttp.Policy{}, func(w http.ResponseWriter, r *http.Request) {
		s, err := From(r), error(nil)
		switch r.URL.Path {
		case "/cart":
			s.Add("cart", 1)
		case "/login":
			err = s.Login(r.Context(), "ann")
		case "/logout":
			err = s.Logout(r.Context())
		case "/everywhere":
			err = s.LogoutEverywhere(r.Context())
		}
		if err != nil {
			t.Error(err)
		}
		w.Header().Set("Cart", strconv.Itoa(s.Int("cart")))
	})
	laptop := newBrowser(t)
	secret := func(r *http.Response) string {
		value, _, _ := strings.Cut(r.Cookies()[0].Value, "~")
		return value
	}
	before := browseTo(t, phone, urls[0]+"/cart")
	after := browseTo(t, phone, urls[1]+"/login")
	if secret(before) == secret(after) || after.Header.Get("Cart") != "1" {
		t.Errorf("got cookies %v and %v and cart %s, want a new secret and cart 1",
			before.Cookies(), after.Cookies(), after.Header.Get("Cart"))
	}
	browseTo(t, laptop, urls[0]+"/login")
	browseTo(t, laptop, urls[0]+"/cart")
	if out := browseTo(t, phone, urls[2]+"/everywhere"); len(out.Cookies()) != 1 || out.Cookies()[0].MaxAge >= 0 {
		t.Errorf("got cookies %v, want one expired cookie", out.Cookies())
	}
	for name, browser := range map[string]*http.Client{"phone": phone, "laptop": laptop} {
		if cart := browseTo(t, browser, urls[1]).Header.Get("Cart"); cart != "0" {
			t.Errorf("the %s still has its session: cart %s", name, cart)
		}
	}
}

func TestCurrentWithoutMiddlewareKeepsNothing(t *testing.T) {
	s := From(httptest.NewRequest(http.MethodGet, "/", nil))
	if s.Int("x") != 0 || s.Add("x", 1) != 0 || s.Keys() != nil {
		t.Error("got a session, want none")
	}
	s.Delete("x")
	for name, err := range map[string]error{
		"set": s.Set("x", 1), "append": s.Append("x", 1), "save": s.Save(t.Context()),
		"login": s.Login(t.Context(), "ann"), "logout": s.Logout(t.Context()),
	} {
		if !errors.Is(err, ErrNoMiddleware) {
			t.Errorf("%s: got %v, want ErrNoMiddleware", name, err)
		}
	}
}

func TestSaveFailureKeepsSession(t *testing.T) {
	urls, browser, n := serveNodes(t, sessionhttp.Policy{}, func(w http.ResponseWriter, r *http.Request) {
		s, ctx := From(r), r.Context()
		switch r.URL.Path {
		case "/login":
			if err := s.Login(ctx, "ann"); err != nil {
				t.Error(err)
			}
		case "/photo":
			_ = s.Set("photo", strings.Repeat("x", 5<<20))
			if err := s.Save(ctx); !errors.Is(err, ErrTooLarge) {
				t.Errorf("Save() of 5 MiB = %v, want ErrTooLarge", err)
			}
			_ = s.Set("flash", "The photo is too large.")
		case "/other":
			for _, user := range []string{"", strings.Repeat("x", 300)} {
				if err := s.Login(ctx, user); !errors.Is(err, ErrInvalid) {
					t.Errorf("Login(%.9q) = %v, want ErrInvalid", user, err)
				}
			}
		case "/logout":
			for range 2 {
				if err := s.Logout(ctx); err == nil {
					t.Error("Logout() during an outage = nil, want an error")
				}
				if err := s.LogoutEverywhere(ctx); err == nil {
					t.Error("LogoutEverywhere() during an outage = nil, want an error")
				}
			}
		}
		w.Header().Set("User", s.User())
		w.Header().Set("Flash", s.String("flash"))
	})
	browseTo(t, browser, urls[0]+"/login")
	browseTo(t, browser, urls[0]+"/photo")
	browseTo(t, browser, urls[0]+"/other")
	n.store.Inject(fake.Put|fake.Delete, fake.Fail(store.ErrUnavailable))
	browseTo(t, browser, urls[0]+"/logout")
	if page := browseTo(t, browser, urls[0]); page.Header.Get("User") != "ann" || page.Header.Get("Flash") == "" {
		t.Errorf("got user %q and flash %q, want ann and the message", page.Header.Get("User"),
			page.Header.Get("Flash"))
	}
}

func TestPopKeepsConcurrentSet(t *testing.T) {
	var set func()
	urls, browser, _ := serveNodes(t, sessionhttp.Policy{}, func(w http.ResponseWriter, r *http.Request) {
		switch s := From(r); r.URL.Path {
		case "/set":
			_ = s.Set("flash", "saved")
		case "/slow":
			_ = popString(t, s, "flash")
			set()
		case "/pop":
			fmt.Fprint(w, popString(t, s, "flash"))
		default:
			s.Add("visits", 1)
		}
	})
	set = func() { browseTo(t, browser, urls[0]+"/set") }
	browseTo(t, browser, urls[0])
	browseTo(t, browser, urls[0]+"/slow")
	if page := browseTo(t, browser, urls[0]+"/pop"); page.ContentLength != int64(len("saved")) {
		t.Errorf("got %d bytes, want the flash message", page.ContentLength)
	}
}
