package cachetest

import (
	"fmt"
	"net/http"
	"testing"
)

// twoUsers (C7) checks that one user's response never reaches another user or an anonymous client unless the origin
// allows sharing. It sends the requests sequentially and then concurrently.
func twoUsers(t *testing.T, cluster *Cluster) {
	c := newClient(t, cluster)
	for i, kind := range []struct {
		credentials string // header field that carries the credentials
		control     string
		setsCookie  bool
		shared      bool // the origin has made the response fresh, and meant it for shared caches
	}{
		{credentials: "Authorization", control: "max-age=60"},
		{credentials: "Authorization", control: "max-age=60, public", shared: true},
		{credentials: "Authorization", control: "s-maxage=60", shared: true},
		{credentials: "Authorization", control: "max-age=60, must-revalidate"},
		{credentials: "Authorization", control: "max-age=60, private"},
		{credentials: "Authorization", control: "max-age=60, public, private"},
		{credentials: "Authorization", control: "no-store"},
		{credentials: "Authorization", control: "max-age=60, proxy-revalidate"},
		{credentials: "Authorization", control: "must-revalidate"},
		{credentials: "Authorization"},
		{credentials: "X-Api-Key"},
		{credentials: "X-Api-Key", control: "max-age=60"},
		{credentials: "Cookie"},
		{credentials: "Cookie", control: "max-age=0"},
		{credentials: "Cookie", control: "must-revalidate"},
		{credentials: "Cookie", control: "public, max-age=60", setsCookie: true, shared: true},
		{credentials: "Cookie", control: "max-age=60"},
		{credentials: "Cookie", control: "public"},
		{credentials: "Cookie", control: "public, max-age=0"},
		{credentials: "Cookie", control: "max-age=60", setsCookie: true},
		{credentials: "Cookie", control: "max-age=60, private"},
		{credentials: "Cookie", control: "no-cache"},
	} {
		name := fmt.Sprintf("%s, %s, sets cookie %v", kind.credentials, kind.control, kind.setsCookie)
		t.Run(name, func(t *testing.T) {
			c := *c
			c.t = t
			answer := func(w http.ResponseWriter, r *http.Request) {
				// Like many origins, send the same Last-Modified to every user.
				fields := []string{"Last-Modified: Thu, 01 Jan 2026 00:00:00 GMT"}
				if kind.control != "" {
					fields = append(fields, "Cache-Control: "+kind.control)
				}
				if r.Header.Get("If-Modified-Since") != "" {
					set(w.Header(), fields)
					w.WriteHeader(http.StatusNotModified)
					return
				}
				if kind.setsCookie {
					fields = append(fields, "Set-Cookie: user="+r.Header.Get(kind.credentials))
				}
				text(r.Header.Get(kind.credentials), fields...)(w, r)
			}
			check := func(how, user string, r reply) {
				if !kind.shared && r.body != user {
					t.Errorf("%s: %q got a response for another user: %v", how, user, r)
				}
				if cookie := r.header.Get("Set-Cookie"); cookie != "" && cookie != "user="+user {
					t.Errorf("%s: %q got a cookie for another user: %s", how, user, cookie)
				}
			}
			path := fmt.Sprint("/c7/", i)
			cluster.Origin.On(path, answer)
			for _, user := range []string{"ann", "bob", "ann", "bob"} {
				c.everywhere(func(node int) {
					check("sequential", user, c.get(node, path, kind.credentials+": "+user))
				})
				c.everywhere(func(node int) { check("sequential", "", c.get(node, path)) })
			}

			path += "/parallel"
			arrived, release := make(chan struct{}, 3*crowdSize), make(chan struct{})
			cluster.Origin.On(path, func(w http.ResponseWriter, r *http.Request) {
				arrived <- struct{}{}
				<-release
				answer(w, r)
			})
			first := make(chan reply)
			go func() {
				r, err := c.send(t.Context(), 0, http.MethodGet, path, kind.credentials+": ann")
				if err != nil {
					t.Error(err)
				}
				first <- r
			}()
			c.within("the origin got the request", arrived)
			others := c.crowd(3, http.MethodGet, path, kind.credentials+": bob")
			visitors := c.crowd(3, http.MethodGet, path)
			close(release)
			check("parallel", "ann", <-first)
			for _, r := range others() {
				check("parallel", "bob", r)
			}
			for _, r := range visitors() {
				check("parallel", "", r)
			}
		})
	}
}
