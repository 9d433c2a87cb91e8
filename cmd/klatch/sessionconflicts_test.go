package main

import (
	"encoding/json"
	"strings"
	"testing"

	"klatch/internal/admin"
	"klatch/internal/sessiondb/races"
)

func TestSessionConflictsEndWithOneAdvice(t *testing.T) {
	const response = `{"conflicts": [
		{"attribute": "csrfSecret", "refused": 2, "routes": [
			{"framework": "express", "method": "POST", "path": "/login", "refused": 2, "last": "2026-01-01T12:00:00Z",
				"first": [{"framework": "express", "method": "GET", "path": "/form/:id"}]}]},
		{"attribute": "", "dropped": 1, "routes": [
			{"method": "GET", "path": "/poll", "dropped": 1, "last": "2026-01-01T12:00:00Z"}]}]}`
	const tables = `Conflicts over attribute "csrfSecret":
  SAVED FIRST	SAVED SECOND	OVERWROTE	WAS DROPPED	WAS REFUSED	LAST
  GET /form/:id	POST /login	0	0	2	2026-01-01T12:00:00Z

Conflicts over a login, logout or expiry:
  SAVED FIRST	SAVED SECOND	OVERWROTE	WAS DROPPED	WAS REFUSED	LAST
  -	GET /poll	0	1	0	2026-01-01T12:00:00Z
This needs no cure.

To lock the paths, add to the application's settings: lockPaths: ["/form", "/login"]

`
	for response, want := range map[string]string{
		response:            tables + races.Advice + "\n",
		`{"conflicts": []}`: "No recent conflicts.\n",

		`{"waits": [{"method": "POST", "path": "/cart", "holder": {"method": "POST", "path": "/pay"},
			"granted": 3, "gaveUp": 1, "seconds": 10, "last": "2026-01-01T12:00:00Z"}]}`: "Waits for a turn:\n" +
			"  ROUTE\tWAITED FOR\tGRANTED\tGAVE UP\tMEAN WAIT\tLAST\n" +
			"  POST /cart\tPOST /pay\t3\t1\t2.5s\t2026-01-01T12:00:00Z\n" +
			races.WaitAdvice + "\n\nNo recent conflicts.\n",
	} {
		var conflicts admin.Conflicts
		if err := json.Unmarshal([]byte(response), &conflicts); err != nil {
			t.Fatal(err)
		}
		var got strings.Builder
		writeConflicts(&got, conflicts)
		if got.String() != want {
			t.Errorf("got\n%s\nwant\n%s", &got, want)
		}
	}
}
