package console

import (
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"go.uber.org/zap"

	"klatch/internal/access"
	"klatch/internal/sessiondb"
	"klatch/internal/sessiondb/locks"
)

// logInAnn creates a session for the user ann in the default tenant.
func (f *fakeCluster) logInAnn(t *testing.T) *sessiondb.Session {
	t.Helper()
	s, err := f.sessions.Create(t.Context(),
		sessiondb.Draft{User: "ann",
			Attributes: map[string]sessiondb.Value{"cart": sessiondb.JSON([]byte(`"<oolong>"`))}})
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func TestSearchFindsSessionWithoutEchoingSecret(t *testing.T) {
	f, server, logs := start(t, "")
	s := f.logInAnn(t)
	cookie, secret := s.Token().Cookie(), string(s.Token().Secret)
	for text, want := range map[string]string{
		cookie: "1 attribute", "klatch=" + cookie: "1 attribute", secret: "1 attribute", s.ID(): "1 attribute",
		"connect.sid=s%3A" + secret + ".a%2Bb; connect.sid.v=1": "1 attribute", secret + ".tomcat1": "1 attribute",
		"sessionid=" + secret + "; csrf=" + strings.Repeat("x", 32): "1 attribute", "s:" + secret + ".a": "1 attribute",
		s.ID()[:12] + "…": "1 attribute", s.ID()[:12]: "1 attribute", secret[:12]: "No session",
		" ann ": "Sessions of ann", "an": "Users who are logged in", "nn": "No session", "": s.ID(),
		"bob": "No session", strings.Repeat("x", 2000): "No session", "copied badly " + cookie: "No session",
	} {
		response, body := open(t, server).send(http.MethodPost, "/sessions/find", url.Values{"user": {text}})
		if !strings.Contains(body, want) ||
			strings.Contains(fmt.Sprint(response.Request.URL, body, logs.All()), secret) {
			t.Errorf("%q leads to %s, want %q and no secret: %s", text, response.Request.URL, want, body)
		}
	}
}

func TestShowAttributesIsAudited(t *testing.T) {
	token, line, _ := access.NewToken("ops", "admin")
	f, server, logs := start(t, line)
	id := f.logInAnn(t).ID()
	b := open(t, server)
	b.send(http.MethodPost, "/login", url.Values{"token": {token}})
	for looks, method := range []string{http.MethodGet, http.MethodPost} {
		_, body := b.send(method, "/sessions/detail?id="+id, nil)
		logged := logs.FilterField(zap.String("token", "ops")).FilterField(zap.String("session", id)).Len()
		if strings.Count(body, "&lt;oolong&gt;") != looks || logged != looks {
			t.Errorf("%s logged %d views, want %d shown and logged: %s", method, logged, looks, body)
		}
	}
}

func TestSessionShowsLockHolder(t *testing.T) {
	f, server, _ := start(t, "")
	id := f.logInAnn(t).ID()
	lease, err := f.sessions.Acquire(t.Context(), id, locks.Options{})
	if err != nil {
		t.Fatal(err)
	}
	open(t, server).expect("/sessions/detail?id="+id, "<dt>Node</dt><dd>n1</dd>")
	if err := lease.Release(t.Context()); err != nil {
		t.Fatal(err)
	}
}
