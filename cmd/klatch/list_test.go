package main

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"klatch"
	"klatch/server"
	"klatch/session"
)

// openAdmin opens a node, and returns it with the address of its admin listener.
func openAdmin(t *testing.T) (*klatch.Node, string) {
	servers := server.New(server.Options{})
	node, err := klatch.Open(klatch.Config{
		Name: "n1", Store: "memory:", Servers: servers, Logger: slog.New(slog.DiscardHandler),
		Settings: map[string]string{"admin": "127.0.0.1:0"},
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { node.Close() })
	return node, servers.Address("admin")
}

func TestSessionList(t *testing.T) {
	node, admin := openAdmin(t)
	output := func(command string) string {
		t.Helper()
		out, err := run(t, append(strings.Fields(command), "--admin", admin)...)
		if err != nil {
			t.Fatalf("klatch %s: %v", command, err)
		}
		return out
	}
	var ids []string
	for _, user := range []string{"ann", "bob", "bob", "\x1b[2J\tevil\n", ""} {
		s, _, err := node.Sessions().Create(t.Context(), session.Draft{User: user})
		if err != nil {
			t.Fatal(err)
		}
		ids = append(ids, s.ID())
	}

	for _, test := range []struct {
		command string
		rows    int
		want    string
	}{
		{"session list", 5, `\u001b[2J\u0009evil\u000a`},
		{"session list --user ann", 1, ids[0] + " ann "},
		{"session list --max-age 1h --min-bytes 10 --limit 3", 3, "ID USER CREATED"},
		{"session list --min-age 1h", 0, "ID USER CREATED"},
		{"session list --min-bytes 1000", 0, "ID USER CREATED"},
	} {
		out := output(test.command)
		words := strings.Join(strings.Fields(out), " ")
		if strings.Count(out, "\n") != test.rows+1 || !strings.Contains(words, test.want) {
			t.Errorf("klatch %s printed\n%s\nwant %d rows with %q", test.command, out, test.rows, test.want)
		}
	}

	var got []string
	for cursor, more := "", true; more; more = cursor != "" {
		var page struct {
			Sessions []struct{ ID string }
			Next     string
		}
		if err := json.Unmarshal([]byte(output("session list -o json --limit 2 --cursor="+cursor)), &page); err != nil {
			t.Fatal(err)
		}
		for _, s := range page.Sessions {
			got = append(got, s.ID)
		}
		cursor = page.Next
	}
	if slices.Sort(ids); !slices.Equal(got, ids) {
		t.Errorf("klatch session list --cursor listed %v, want %v", got, ids)
	}
}

func TestListFollowsEmptyPages(t *testing.T) {
	pages := map[string]string{
		"":  `{"sessions":[],"next":"a"}`,
		"a": `{"sessions":[{"user":"ann"}],"next":"b"}`,
		"b": `{"sessions":[{"user":"bob"}]}`,
	}
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, pages[r.URL.Query().Get("cursor")])
	}))
	defer node.Close()
	got, err := run(t, "session", "list", "--admin", node.URL)
	if err != nil || strings.Count(got, "\n") != 3 || !strings.Contains(got, "ann") || !strings.Contains(got, "bob") {
		t.Errorf("klatch session list = %s, %v, want ann and bob", got, err)
	}
}

func TestCommandsActOnAllApplicationsUnlessGivenOne(t *testing.T) {
	node, admin := openAdmin(t)
	if _, _, err := node.Sessions().Create(t.Context(), session.Draft{User: "ann"}); err != nil {
		t.Fatal(err)
	}
	for _, test := range []struct{ command, want string }{
		{"session list -o json", `"application":"default"`},
		{"user list --application default", "ann"},
		{"user logout ann --application wiki", "sessions ended: 0"},
		{"user logout ann", "sessions ended: 1"},
		{"user logout ann --application=", "--application is empty"},
	} {
		got, err := run(t, append(strings.Fields(test.command), "--admin", admin)...)
		if !strings.Contains(fmt.Sprint(got, err), test.want) {
			t.Errorf("klatch %s = %q, %v, want %q", test.command, got, err, test.want)
		}
	}
}

func TestSessionListAsksWhichApplicationsUserIsMeant(t *testing.T) {
	_, admin := openAdmin(t)
	for _, application := range []string{"shop", "wiki"} {
		r, _ := http.NewRequest(http.MethodPost, "http://"+admin+"/v1/sessions", strings.NewReader(`{"user":"2"}`))
		r.Header.Set("Klatch-Application", application)
		response, err := http.DefaultClient.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		response.Body.Close()
	}
	got, err := run(t, "session", "list", "--user", "2", "-o", "json", "--admin", admin)
	if want := `["shop" "wiki"]`; got != "" || !strings.Contains(fmt.Sprint(err), want) {
		t.Errorf("without --application: got %q, %v, want only an error with %s", got, err, want)
	}
	got, err = run(t, "session", "list", "--user", "2", "--application", "shop", "--admin", admin)
	if err != nil || !strings.Contains(got, "shop") || strings.Contains(got, "wiki") {
		t.Errorf("with --application shop: got %q, %v, want only the shop's session", got, err)
	}
}
