package session_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strconv"

	"klatch/internal/session"
	"klatch/proto"
	"klatch/store/memory"
)

// alone is the news publisher of a node without other nodes.
type alone struct{}

func (alone) Publish(...proto.Notification) {}

func (alone) Confirm(context.Context, ...proto.Notification) []string { return nil }

// open takes the place of klatch.Open in these examples. In a program, use klatch.Open and Node.Sessions.
func open() *session.Manager {
	m, err := session.New(session.Options{Store: memory.New(memory.Options{}), News: alone{}, Node: "n1", Writer: 1})
	if err != nil {
		panic(err)
	}
	return m
}

// visit sends a browser's request to a handler, and returns the answer and the browser's next cookie.
func visit(handler http.Handler, cookie string) (body, next string) {
	request := httptest.NewRequest(http.MethodGet, "/", nil)
	if cookie != "" {
		request.Header.Set("Cookie", cookie)
	}
	answer := httptest.NewRecorder()
	handler.ServeHTTP(answer, request)
	for _, set := range answer.Result().Cookies() {
		cookie = set.Name + "=" + set.Value
	}
	return answer.Body.String(), cookie
}

// The middleware loads the session of the cookie, and saves it before the answer leaves.
func ExampleManager_Middleware() {
	node := open()
	defer node.Close()

	handler := node.Middleware(session.MiddlewareOptions{})(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintf(w, "visit %d", session.From(r).Add("visits", 1))
	}))

	var body, cookie string
	for range 3 {
		body, cookie = visit(handler, cookie)
		fmt.Println(body)
	}
	// Output:
	// visit 1
	// visit 2
	// visit 3
}

// Use Lock if a decision must still be right when it is saved. Here the visitor cannot spend the same money in two tabs.
func ExampleCurrent_Lock() {
	node := open()
	defer node.Close()

	buy := node.Middleware(session.MiddlewareOptions{})(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		s := session.From(r)
		if err := s.Lock(r.Context()); err != nil {
			http.Error(w, "try again", http.StatusServiceUnavailable)
			return
		}
		if !s.Has("balance") {
			s.Set("balance", 100)
		}
		balance := s.Int("balance")
		if balance < 40 {
			fmt.Fprintf(w, "only %d left", balance)
			return
		}
		s.Set("balance", balance-40)
		fmt.Fprintf(w, "bought")
	}))

	body, cookie := visit(buy, "") // the first visit makes the session
	fmt.Println(body)
	answers := make(chan string)
	for range 2 {
		go func() {
			answer, _ := visit(buy, cookie)
			answers <- answer
		}()
	}
	fmt.Println(<-answers)
	fmt.Println(<-answers)
	// Unordered output:
	// bought
	// bought
	// only 20 left
}

// Update calls the function again if another writer comes first, on any node. So no increment is lost.
func ExampleManager_Update() {
	node := open()
	defer node.Close()
	m, ctx := node, context.Background()

	s, err := m.Create(ctx, session.Draft{Attributes: map[string]session.Value{"n": session.Bytes([]byte("41"))}})
	if err != nil {
		panic(err)
	}
	updated, err := m.Update(ctx, s.ID(), session.LoadOptions{}, session.CommitOptions{}, func(s *session.Session) error {
		v, _ := s.Get("n")
		n, err := strconv.Atoi(string(v.Data))
		if err != nil {
			return err
		}
		s.Set("n", session.Bytes([]byte(strconv.Itoa(n+1))))
		return nil
	})
	if err != nil {
		panic(err)
	}
	n, _ := updated.Get("n")
	fmt.Println(string(n.Data))
	// Output: 42
}

// Two requests change different attributes of one session, and both changes are kept. With IfMatch, the second change is refused
// instead.
func ExampleManager_Commit() {
	node := open()
	defer node.Close()
	m, ctx := node, context.Background()

	created, err := m.Create(ctx, session.Draft{})
	if err != nil {
		panic(err)
	}
	first, _ := m.Load(ctx, created.ID(), session.LoadOptions{})
	second, _ := m.Load(ctx, created.ID(), session.LoadOptions{})
	first.Set("a", session.JSON([]byte("1")))
	second.Set("b", session.JSON([]byte("2")))
	fmt.Println(m.Commit(ctx, first, session.CommitOptions{}))
	fmt.Println(m.Commit(ctx, second, session.CommitOptions{}), second.Len(), "attributes")

	second.Set("c", session.JSON([]byte("3")))
	err = m.Commit(ctx, second, session.CommitOptions{IfMatch: created.Version()})
	var conflict *session.ConflictError
	fmt.Println(errors.As(err, &conflict) && conflict.Precondition)
	// Output:
	// <nil>
	// <nil> 2 attributes
	// true
}
