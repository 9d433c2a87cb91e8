// Login demonstrates logging in, and logging out on all devices at once.
package main

import (
	"crypto/pbkdf2"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/hex"
	"html/template"
	"log"
	"net/http"
	"time"

	"golang.org/x/time/rate"

	"klatch"
	"klatch/session"
)

var page = template.Must(template.New("page").Parse(`<!doctype html>
<title>Login</title>
{{with .Flash}}<p><strong>{{.}}</strong></p>{{end}}
{{if .User}}
<p>Hello {{.User}}.</p>
<form method="post">
	<button formaction="/logout">Log out</button>
	<button formaction="/logout-everywhere">Log out on all devices</button>
</form>
{{else}}
<form method="post" action="/login">
	<label>Name <input name="name" autocomplete="username"></label>
	<label>Password <input name="password" type="password" autocomplete="current-password"></label>
	<button>Log in</button>
</form>
{{end}}
`))

func main() {
	node, err := klatch.Open(klatch.Config{})
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()

	mux := http.NewServeMux()
	mux.HandleFunc("GET /{$}", func(w http.ResponseWriter, r *http.Request) {
		s := session.From(r)
		flash, _ := session.Pop[string](s, "flash") // on error, show the page without it
		if err := page.Execute(w, map[string]string{"User": s.User(), "Flash": flash}); err != nil {
			log.Print(err)
		}
	})
	mux.HandleFunc("POST /login", form(login))
	mux.HandleFunc("POST /logout", form(func(r *http.Request) error { return session.From(r).Logout(r.Context()) }))
	mux.HandleFunc("POST /logout-everywhere", form(func(r *http.Request) error {
		return session.From(r).LogoutEverywhere(r.Context())
	}))

	server := http.Server{
		Addr:        ":8080",
		Handler:     http.NewCrossOriginProtection().Handler(node.Middleware(mux)), // CSRF protection
		ReadTimeout: 10 * time.Second,
	}
	log.Fatal(server.ListenAndServe())
}

// form returns a handler that passes a submitted form to do and then redirects to the home page.
func form(do func(*http.Request) error) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		r.Body = http.MaxBytesReader(w, r.Body, 4096)
		if err := do(r); err != nil {
			log.Print(err)
			http.Error(w, "Please try again.", session.Status(err))
			return
		}
		http.Redirect(w, r, "/", http.StatusSeeOther)
	}
}

func login(r *http.Request) error {
	s, name := session.From(r), r.PostFormValue("name")
	if !attempts.Allow() || !authenticate(name, r.PostFormValue("password")) {
		return s.Set("flash", "Wrong name or password, or too many attempts.")
	}
	if err := s.Set("flash", "Welcome back!"); err != nil {
		return err
	}
	return s.Login(r.Context(), name)
}

// attempts rate-limits logins, which slows down password guessing and bounds the CPU time spent on hashing.
var attempts = rate.NewLimiter(5, 20)

// users stands in for your database. The password for ann is "correct horse".
var users = map[string]struct{ salt, hash string }{
	"ann": {"c7a2f40e91d85b36", "225b2211a11efeac6f4d7020af09d6dc050737130ea95ad05f97264d50baa432"},
}

// authenticate verifies a password. Unknown names take just as long, which prevents user enumeration by timing.
func authenticate(name, password string) bool {
	user := users[name]
	hash, err := pbkdf2.Key(sha256.New, password, []byte(user.salt), 600_000, 32)
	return err == nil && subtle.ConstantTimeCompare([]byte(hex.EncodeToString(hash)), []byte(user.hash)) == 1
}
