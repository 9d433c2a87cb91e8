package sessions_test

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"strings"

	"klatch/bench/internal/sessions"
)

// A run against an application that knows one session.
func ExampleMain() {
	app := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		http.SetCookie(w, &http.Cookie{Name: "klatch", Value: "id~100.n1"})
		fmt.Fprint(w, `{"node":"n1","session":"8d85aaaa","version":"100","attributes":10}`)
	}))
	defer app.Close()

	var out strings.Builder
	args := []string{"-b", app.URL, "-ct", "2", "-ci", "5", "-ur", "0"}
	failed, err := sessions.Main(context.Background(), "test", args, &out, os.Stderr)

	fmt.Println(failed, err)
	fmt.Println(strings.Join(regexp.MustCompile(`ERRORS: \d+|[A-Z]+ count: \d+`).FindAllString(out.String(), -1), "\n"))
	// Output:
	// false <nil>
	// ERRORS: 0
	// CREATE count: 1
	// REFRESH count: 10
	// DELETE count: 1
}
