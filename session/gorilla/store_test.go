package gorilla_test

import (
	"context"
	"encoding/gob"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gorilla/sessions"
	"go.uber.org/goleak"

	"klatch/internal/sessiondb"
	"klatch/internal/testkit/fake"
	"klatch/internal/testkit/pair"
	"klatch/session"
	"klatch/session/gorilla"
	"klatch/store"
	"klatch/store/memory"
)

type userKey int

type flashMessage struct {
	Type    int
	Message string
}

func TestMain(m *testing.M) {
	gob.Register(userKey(0))
	gob.Register(flashMessage{})
	gob.Register(map[string]int{})
	gob.Register(time.Time{})
	goleak.VerifyTestMain(m)
}

const cookieName = "session-name"

var (
	oldKey = []byte("a key of 32 bytes to sign with..")
	newKey = []byte("another key of 32 bytes to sign.")
)

// stores are the two stores of one application that runs on two nodes.
type stores [2]*gorilla.Store

func newStores(nodes *pair.Nodes, keys ...[]byte) stores {
	return stores{gorilla.New(nodes[0], keys...), gorilla.New(nodes[1], keys...)}
}

// handler returns a round-robin balancer over one handler per node.
func (s stores) handler(make func(*gorilla.Store) http.Handler) http.Handler {
	return pair.Balance(make(s[0]), make(s[1]))
}

// change returns a handler that calls do, saves the session and responds with the result of do.
func change(store *gorilla.Store, do func(*http.Request, *sessions.Session) any) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		s, err := store.Get(r, cookieName)
		if err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
			return
		}
		result := do(r, s)
		if err := s.Save(r, w); err != nil {
			http.Error(w, err.Error(), session.Status(err))
			return
		}
		fmt.Fprint(w, result)
	}
}

// example has the handlers of gorilla's README and documentation.
func example(store *gorilla.Store) *http.ServeMux {
	mux := http.NewServeMux()
	mux.HandleFunc("/", change(store, func(_ *http.Request, s *sessions.Session) any {
		n, _ := s.Values["n"].(int)
		s.Values["foo"] = "bar"
		s.Values[42] = 43
		s.Values["n"] = n + 1
		return n + 1
	}))
	mux.HandleFunc("/values", change(store, func(_ *http.Request, s *sessions.Session) any {
		var values []string
		for key, value := range s.Values {
			values = append(values, fmt.Sprint(key, "=", value))
		}
		slices.Sort(values)
		return values
	}))
	mux.HandleFunc("/flash", change(store, func(_ *http.Request, s *sessions.Session) any {
		flashes := s.Flashes()
		if len(flashes) == 0 {
			s.AddFlash(&flashMessage{42, "Hello, flash messages world!"})
		}
		return flashes
	}))
	mux.HandleFunc("/login", change(store, func(_ *http.Request, s *sessions.Session) any {
		s.ID = ""
		s.Values[userKey(0)] = "ann"
		return ""
	}))
	mux.HandleFunc("/logout", change(store, func(_ *http.Request, s *sessions.Session) any {
		s.Options.MaxAge = -1
		return ""
	}))
	return mux
}

func exampleHandler(store *gorilla.Store) http.Handler { return example(store) }

func TestStoreSharesSessionsBetweenNodes(t *testing.T) {
	browser := pair.Browse(t, newStores(pair.New(t, nil), oldKey).handler(exampleHandler))
	for range 3 {
		browser.Expect("/flash", "[]")
		browser.Expect("/flash", "[{42 Hello, flash messages world!}]")
	}
	for n := range 20 {
		browser.Expect("/", fmt.Sprint(n+1))
	}
	browser.Expect("/values", "[42=43 foo=bar n=20]")
}

// All requests load the session before one of them saves it. As with other stores, the last one wins.
func TestSaveKeepsOneOfConcurrentRequests(t *testing.T) {
	const requests = 10
	var loaded sync.WaitGroup
	loaded.Add(requests)
	browser := pair.Browse(t, newStores(pair.New(t, nil), oldKey).handler(func(store *gorilla.Store) http.Handler {
		mux := example(store)
		mux.HandleFunc("/key/{name}", change(store, func(r *http.Request, s *sessions.Session) any {
			loaded.Done()
			loaded.Wait()
			s.Values[r.PathValue("name")] = map[string]int{"a": 1, "b": 2}
			delete(s.Values, 42)
			return ""
		}))
		mux.HandleFunc("/len", change(store, func(_ *http.Request, s *sessions.Session) any { return len(s.Values) }))
		return mux
	}))
	browser.Expect("/", "1")
	var running sync.WaitGroup
	for i := range requests {
		running.Go(func() { browser.Expect(fmt.Sprint("/key/k", i), "") })
	}
	running.Wait()
	browser.Expect("/len", "3") // the value of one request, foo and n
}

func TestSaveDoesNotResurrectSession(t *testing.T) {
	entered, leave := make(chan struct{}), make(chan struct{})
	browser := pair.Browse(t, newStores(pair.New(t, nil), oldKey).handler(func(store *gorilla.Store) http.Handler {
		mux := example(store)
		mux.HandleFunc("/slow", change(store, func(_ *http.Request, s *sessions.Session) any {
			close(entered)
			<-leave
			s.Values["foo"] = "late"
			return ""
		}))
		return mux
	}))
	browser.Expect("/", "1")
	var running sync.WaitGroup
	running.Go(func() {
		if status, body := browser.Get("/slow"); status != http.StatusOK {
			t.Errorf("GET /slow during a logout = %d %q, want 200", status, body)
		}
	})
	<-entered
	browser.Expect("/logout", "")
	close(leave)
	running.Wait()
	if got := browser.Cookies(); len(got) != 0 {
		t.Errorf("cookies after logout = %v, want none", got)
	}
	browser.Expect("/values", "[]")
}

// A page that runs during a login can save only independent keys. Its response must not set the old cookie.
func TestSaveRotatesClearedID(t *testing.T) {
	entered, leave := make(chan struct{}), make(chan struct{})
	browser := pair.Browse(t, newStores(pair.New(t, nil), oldKey).handler(func(store *gorilla.Store) http.Handler {
		mux := example(store)
		mux.HandleFunc("/slow", change(store, func(_ *http.Request, s *sessions.Session) any {
			close(entered)
			<-leave
			s.Values["slow"] = true
			s.AddFlash("slow")
			return ""
		}))
		mux.HandleFunc("/id", change(store, func(_ *http.Request, s *sessions.Session) any { return s.ID }))
		return mux
	}))
	browser.Expect("/", "1")
	_, before := browser.Get("/id")
	var running sync.WaitGroup
	running.Go(func() { browser.Expect("/slow", "") })
	<-entered
	browser.Expect("/login", "")
	close(leave)
	running.Wait()
	if _, after := browser.Get("/id"); after == before {
		t.Errorf("ID after login = %q, want a new one", after)
	}
	browser.Expect("/values", "[0=ann 42=43 _flash=[slow] foo=bar n=1]")
}

// A handler that saves twice has not seen what other requests saved in between. It replaces that only once it changes
// something. A time is no such change, although gob drops its monotonic clock reading.
func TestSaveTwiceOverwritesOnlyAfterAChange(t *testing.T) {
	stores := newStores(pair.New(t, nil), oldKey)
	cookie := save(t, stores[0])
	begin := func(store *gorilla.Store) (*sessions.Session, func()) {
		r := request(t, cookie)
		s, err := store.Get(r, cookieName)
		if err != nil {
			t.Fatal(err)
		}
		return s, func() {
			t.Helper()
			if err := s.Save(r, httptest.NewRecorder()); err != nil {
				t.Fatal(err)
			}
		}
	}
	slow, saveSlow := begin(stores[0])
	slow.Values["a"], slow.Values["seen"] = 1, time.Now()
	saveSlow()
	other, saveOther := begin(stores[1])
	other.Values["cart"], other.Values["foo"], other.Values["seen"] = "book", "other", "never"
	saveOther()
	saveSlow()
	if got, _ := begin(stores[1]); fmt.Sprint(got.Values) != fmt.Sprint(other.Values) {
		t.Errorf("Values after a save without changes = %v, want %v", got.Values, other.Values)
	}
	for i := range 3 {
		slow.Values["b"] = i
		saveSlow()
	}
	delete(slow.Values, "a")
	delete(slow.Values, "seen")
	saveSlow()
	got, _ := begin(stores[1])
	want := map[any]any{"b": 2, "foo": "bar"}
	if fmt.Sprint(got.Values) != fmt.Sprint(want) {
		t.Errorf("Values = %v, want %v", got.Values, want)
	}
}

// The response to the first login is lost, so the browser sends the login again with the old cookie.
func TestSaveRetriesLoginWithOldCookie(t *testing.T) {
	stores := newStores(pair.New(t, nil), oldKey)
	cookie := save(t, stores[0])
	ids := map[string]bool{}
	wants := []string{"map[foo:bar user:ann]", "map[user:ann]"} // the old cookie has no values any more
	for i, store := range stores {
		r, w := request(t, cookie), httptest.NewRecorder()
		change(store, func(_ *http.Request, s *sessions.Session) any {
			s.ID = ""
			s.Values["user"] = "ann"
			return ""
		})(w, r)
		cookies := w.Result().Cookies()
		if w.Code != http.StatusOK || len(cookies) != 1 {
			t.Fatalf("login = %d with cookies %v, want 200 with one cookie", w.Code, cookies)
		}
		got, err := store.New(request(t, cookies[0]), cookieName)
		if err != nil || fmt.Sprint(got.Values) != wants[i] {
			t.Errorf("New() = %v, %v, want %s, nil", got.Values, err, wants[i])
		}
		ids[got.ID] = true
	}
	if len(ids) != 2 {
		t.Errorf("two logins got %d distinct sessions, want 2", len(ids))
	}
}

// A browser has several cookies of one name if a site has set them for several paths.
func TestStoreMultipleCookies(t *testing.T) {
	store := newStores(pair.New(t, nil), oldKey)[0]
	first, second := save(t, store), save(t, store)
	r := request(t, &http.Cookie{Name: cookieName, Value: "of another program"})
	r.AddCookie(first)
	r.AddCookie(second)
	s, err := store.New(r, cookieName)
	if err != nil || s.IsNew {
		t.Fatalf("New(): IsNew = %t, err = %v, want false, nil", s.IsNew, err)
	}
	s.Options.MaxAge = -1
	if err := s.Save(r, httptest.NewRecorder()); err != nil {
		t.Fatal(err)
	}
	for _, cookie := range []*http.Cookie{first, second} {
		if s, err := store.New(request(t, cookie), cookieName); err != nil || !s.IsNew {
			t.Errorf("New() after logout: IsNew = %t, err = %v, want true, nil", s.IsNew, err)
		}
	}
}

// request returns a request with this cookie.
func request(t *testing.T, cookie *http.Cookie) *http.Request {
	r := httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/", nil)
	if cookie != nil {
		r.AddCookie(cookie)
	}
	return r
}

// save creates a session with a value and returns its cookie.
func save(t *testing.T, store *gorilla.Store) *http.Cookie {
	t.Helper()
	r, w := request(t, nil), httptest.NewRecorder()
	s, err := store.Get(r, cookieName)
	if err != nil {
		t.Fatal(err)
	}
	s.Values["foo"] = "bar"
	if err := sessions.Save(r, w); err != nil {
		t.Fatal(err)
	}
	return w.Result().Cookies()[0]
}

func TestStoreKeyRotation(t *testing.T) {
	nodes := pair.New(t, nil)
	cookie := save(t, gorilla.New(nodes[0], oldKey))
	both := gorilla.New(nodes[1], newKey, nil, oldKey, nil)
	r, w := request(t, cookie), httptest.NewRecorder()
	s, err := both.Get(r, cookieName)
	if err != nil || s.IsNew || s.Values["foo"] != "bar" {
		t.Fatalf("Get(cookie of the old key) = %v, %v, want map[foo:bar], nil", s.Values, err)
	}
	if err := s.Save(r, w); err != nil {
		t.Fatal(err)
	}
	renewed := gorilla.New(nodes[0], newKey)
	if s, err := renewed.New(request(t, w.Result().Cookies()[0]), cookieName); err != nil || s.IsNew {
		t.Errorf("New(reissued cookie): IsNew = %t, err = %v, want false, nil", s.IsNew, err)
	}
	if s, err := renewed.New(request(t, cookie), cookieName); err == nil || s == nil || !s.IsNew {
		t.Errorf("New(cookie of the dropped key) = %v, %v, want a new session and an error", s, err)
	}
}

func TestSaveFailsAfterFailedLoad(t *testing.T) {
	flaky := fake.NewStore(memory.New(memory.Options{}))
	defer flaky.Close()
	nodes := pair.New(t, flaky)
	cookie := save(t, gorilla.New(nodes[0], oldKey))
	flaky.Inject(fake.Get, fake.Fail(store.ErrUnavailable))
	r, w := request(t, cookie), httptest.NewRecorder()
	s, err := gorilla.New(nodes[1], oldKey).Get(r, cookieName)
	if !errors.Is(err, store.ErrUnavailable) || s == nil || !s.IsNew {
		t.Fatalf("Get() = %v, %v, want a new session and ErrUnavailable", s, err)
	}
	flaky.Inject(fake.Get, nil)
	if err := s.Save(r, w); !errors.Is(err, store.ErrUnavailable) || len(w.Result().Cookies()) != 0 {
		t.Errorf("Save() = %v with cookies %v, want ErrUnavailable and none", err, w.Result().Cookies())
	}
}

func TestStoreStartsAfreshIfAValueIsUndecodable(t *testing.T) {
	nodes := pair.New(t, nil)
	stores := newStores(nodes, oldKey)
	cookie := save(t, stores[0])
	s, err := stores[0].New(request(t, cookie), cookieName)
	if err != nil {
		t.Fatal(err)
	}
	foreign := func(s *sessiondb.Session) error {
		s.Set("later_4f9c2e71b8", sessiondb.Bytes([]byte("of a later release")))
		s.Set("cart", sessiondb.JSON([]byte("[]")))
		return nil
	}
	_, err = nodes.Internal(0).Update(t.Context(), s.ID, sessiondb.LoadOptions{}, sessiondb.Request{}, foreign)
	if err != nil {
		t.Fatal(err)
	}
	r := request(t, cookie)
	s, err = stores[1].New(r, cookieName)
	if err == nil || !s.IsNew || len(s.Values) != 0 {
		t.Fatalf("New() = %v, %v, want a new, empty session and an error", s.Values, err)
	}
	if want := `value "later_*"`; !strings.Contains(err.Error(), want) {
		t.Errorf("New() = %v, want an error with %s", err, want)
	}
	s.Values["fresh"] = true
	if err := s.Save(r, httptest.NewRecorder()); err != nil {
		t.Fatal(err)
	}
	stored, err := nodes.Internal(0).Load(t.Context(), s.ID, sessiondb.LoadOptions{})
	if err != nil || stored.Len() != 2 {
		t.Errorf("Load() = %d attributes, %v, want fresh and the other program's cart", stored.Len(), err)
	}
	s, err = stores[0].New(request(t, cookie), cookieName)
	if err != nil || len(s.Values) != 1 || s.Values["fresh"] != true {
		t.Errorf("New() after the save = %v, %v, want map[fresh:true], nil", s.Values, err)
	}
}

func TestStoreIgnoresCookiesOfThePreviousStore(t *testing.T) {
	current := newStores(pair.New(t, nil), oldKey)[0]
	for _, previous := range []sessions.Store{
		sessions.NewCookieStore(oldKey), sessions.NewFilesystemStore(t.TempDir(), oldKey),
	} {
		r, w := httptest.NewRequest(http.MethodGet, "/", nil), httptest.NewRecorder()
		old, err := previous.New(r, cookieName)
		if err != nil {
			t.Fatal(err)
		}
		old.Values["user"] = "ann"
		if err := old.Save(r, w); err != nil {
			t.Fatal(err)
		}
		r.AddCookie(w.Result().Cookies()[0])
		if s, err := current.New(r, cookieName); err != nil || !s.IsNew || len(s.Values) != 0 {
			t.Errorf("New() with a cookie of %T = %v, %v, want a new session and no error", previous, s.Values, err)
		}
	}
}

func TestMaxAgeIsIdleTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stores := newStores(pair.New(t, nil), oldKey)
		cookie := save(t, stores[0])
		time.Sleep(29 * 24 * time.Hour)
		r, w := request(t, cookie), httptest.NewRecorder()
		s, err := stores[1].New(r, cookieName)
		if err != nil || s.IsNew {
			t.Fatalf("New() after 29 days: IsNew = %t, err = %v, want false, nil", s.IsNew, err)
		}
		s.Options.MaxAge = 3600
		if err := s.Save(r, w); err != nil {
			t.Fatal(err)
		}
		cookie = w.Result().Cookies()[0]
		time.Sleep(67 * time.Minute)
		if s, err := stores[0].New(request(t, cookie), cookieName); err != nil || !s.IsNew {
			t.Errorf("New() at 1.1 times MaxAge: IsNew = %t, err = %v, want true, nil", s.IsNew, err)
		}
	})
}

func TestNewKeepsSessionAliveDuringRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stores := newStores(pair.New(t, nil), oldKey)
		for _, store := range stores {
			store.MaxAge(60)
		}
		cookie := save(t, stores[0])
		ctx, end := context.WithCancel(t.Context())
		r, w := request(t, cookie).WithContext(ctx), httptest.NewRecorder()
		s, err := stores[1].New(r, cookieName)
		if err != nil || s.IsNew {
			t.Fatalf("New(): IsNew = %t, err = %v, want false, nil", s.IsNew, err)
		}
		time.Sleep(10 * time.Minute)
		s.Values["order"] = 1
		if err := s.Save(r, w); err != nil {
			t.Fatal(err)
		}
		end()
		time.Sleep(70 * time.Second)
		loaded, err := stores[0].New(request(t, w.Result().Cookies()[0]), cookieName)
		if err == nil && !loaded.IsNew {
			t.Error("New() after MaxAge returned the stored session, want a new one")
		}
	})
}

// A program can make a session itself and save it under an existing ID, as with gorilla's file system store.
func TestSaveOverwritesUnloadedSession(t *testing.T) {
	store := newStores(pair.New(t, nil), oldKey)[0]
	first := sessions.NewSession(store, cookieName)
	first.Values["a"], first.Values["b"] = 1, 1
	r, w := request(t, nil), httptest.NewRecorder()
	if err := first.Save(r, w); err != nil {
		t.Fatal(err)
	}
	second := sessions.NewSession(store, cookieName)
	second.ID = first.ID
	second.Values["a"] = 2
	if err := second.Save(r, w); err != nil {
		t.Fatal(err)
	}
	got, err := store.New(request(t, w.Result().Cookies()[0]), cookieName)
	if err != nil || len(got.Values) != 1 || got.Values["a"] != 2 {
		t.Errorf("New() = %v, %v, want map[a:2], nil", got.Values, err)
	}
	first.Options.MaxAge = -1
	if err := first.Save(r, w); err != nil {
		t.Fatal(err)
	}
	second.Values["a"] = 3
	r.Method = http.MethodPost
	if err := second.Save(r, w); !errors.Is(err, session.ErrGone) {
		t.Errorf("Save(deleted session) = %v, want ErrGone", err)
	}
}

func TestPartitionedCookieIsSecure(t *testing.T) {
	store := newStores(pair.New(t, nil), oldKey)[0]
	store.Options.Partitioned = true
	for _, maxAge := range []int{60, -1} {
		w := httptest.NewRecorder()
		change(store, func(_ *http.Request, s *sessions.Session) any {
			s.Values["foo"] = "bar"
			s.Options.MaxAge = maxAge
			return nil
		})(w, httptest.NewRequest(http.MethodGet, "/", nil))
		if got := w.Result().Cookies(); len(got) != 1 || !got[0].Partitioned || !got[0].Secure {
			t.Errorf("cookies with MaxAge %d = %v, want one with Partitioned and Secure", maxAge, got)
		}
	}
}

func TestSaveSetsSecureOverTLS(t *testing.T) {
	store := newStores(pair.New(t, nil), oldKey)[0]
	for name, tt := range map[string]struct {
		url, forwarded string
		secure         bool
	}{
		"plain HTTP":      {url: "http://shop.example/"},
		"TLS":             {url: "https://shop.example/", secure: true},
		"TLS to a proxy":  {url: "http://shop.example/", forwarded: "https", secure: true},
		"HTTP to a proxy": {url: "http://shop.example/", forwarded: "http"},
	} {
		t.Run(name, func(t *testing.T) {
			r, w := httptest.NewRequest(http.MethodGet, tt.url, nil), httptest.NewRecorder()
			r.Header.Set("X-Forwarded-Proto", tt.forwarded)
			change(store, func(_ *http.Request, s *sessions.Session) any { s.Values["foo"] = "bar"; return nil })(w, r)
			cookies := w.Result().Cookies()
			if len(cookies) != 1 || cookies[0].Secure != tt.secure {
				t.Errorf("cookies = %v, want one with Secure %t", cookies, tt.secure)
			}
		})
	}
}
