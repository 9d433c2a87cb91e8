package main

import (
	"bytes"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestCheckCoherenceReportsEmptySample(t *testing.T) {
	for served, says := range map[int]bool{0: true, 3: false} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodPost {
				fmt.Fprint(w, `{"id":"x","lasts":"1s"}`)
				return
			}
			fmt.Fprintf(w,
				`{"done":true,"bound":"3s","nodes":[{"node":"n1","sampled":3,`+
					`"looks":[{"after":"1s","served":%d,"stale":0}]}]}`,
				served)
		}))
		defer server.Close()
		var out bytes.Buffer
		root := newRoot()
		root.SetOut(&out)
		root.SetErr(&out)
		root.SetArgs([]string{"check", "coherence", "--admin", server.URL})
		if err := root.Execute(); err != nil {
			t.Error(err)
		}
		if got := strings.Contains(out.String(), "nothing was checked"); got != says {
			t.Errorf("output with %d entries = %q, want a notice: %v", served, out.String(), says)
		}
	}
}
