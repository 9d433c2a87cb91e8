package app

import (
	"errors"
	"fmt"
	"html/template"
	"net/http"
	"slices"
	"strings"
	"sync"

	"klatch/internal/server/readable"
	"klatch/internal/session"
	"klatch/internal/web/problem"
)

const (
	maxRecent = 10  // visits kept in the session
	maxHost   = 260 // maximum length of host:port
)

// visit is one request for the home page.
type visit struct {
	Number int    `json:"number"`
	Node   string `json:"node"`
	Host   string `json:"host"`
}

// homePage is the home page's data, served as JSON to non-browser clients.
type homePage struct {
	Node    string  `json:"node"`
	Session string  `json:"session"`
	Visits  int     `json:"visits"`
	Recent  []visit `json:"recent"` // newest first
}

var homeTemplate = sync.OnceValue(func() *template.Template {
	return template.Must(template.New("").Parse(`
<p>Your session is <code>{{.Session}}</code>. It holds the counter and the table below.</p>
<p><a href="/">Reload</a> this page. A round-robin load balancer sends you to another node each time, and a sticky one
to the same node. Stop that node and reload: the count continues.</p>
<table>
<tr><th>Visit</th><th>Served by</th><th>Through</th></tr>
{{range .Recent}}<tr><td>{{.Number}}</td><td>{{.Node}}</td><td>{{.Host}}</td></tr>
{{end}}</table>`))
})

// home counts a visit, and shows the session and the nodes that served it.
func (a app) home(w http.ResponseWriter, r *http.Request) {
	s := session.From(r)
	recent, _ := session.Get[[]visit](s, "recent") // start over if PUT /app stored another type
	now := visit{Number: s.Add("visits", 1), Node: a.Node, Host: r.Host[:min(len(r.Host), maxHost)]}
	recent = slices.Insert(recent[:min(len(recent), maxRecent-1)], 0, now)
	if err := errors.Join(s.Set("recent", recent), s.Save(r.Context())); err != nil {
		problem.Of(err).Write(w)
		return
	}
	page := homePage{Node: a.Node, Session: s.ID(), Visits: now.Number, Recent: recent}
	w.Header().Set("Cache-Control", "no-store")
	if !readable.AcceptsHTML(r) {
		writeJSON(w, http.StatusOK, page)
		return
	}
	var content strings.Builder
	if err := homeTemplate().Execute(&content, page); err != nil {
		problem.Of(err).Write(w)
		return
	}
	title := fmt.Sprintf("Visit %d, served by %s", now.Number, a.Node)
	readable.Page{Title: title, Content: template.HTML(content.String())}.Write(w, http.StatusOK)
}
