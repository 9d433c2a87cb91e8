package routers

import (
	"fmt"
	"io"
	"net/http"
)

// scenario is a handler, and the middleware next to klatch's.
type scenario struct {
	name         string
	method, path string // default POST /page
	outer, inner layer
	handle       func(*run, call)

	want      int  // the status in the control; 0 if it depends on the router or there is none
	http1     bool // needs HTTP/1.1
	upload    bool
	expires   bool // the handler calls run.expire
	unsaved   bool // the handler's changes are discarded
	preempted bool // the response does not pass through the session middleware
}

var scenarios = []scenario{
	{name: "Text", want: 201, handle: func(_ *run, c call) { c.text(201, "text") }},
	{name: "No output", want: 200, handle: func(*run, call) {}},
	{name: "Status only", want: 202, handle: func(_ *run, c call) { c.status(202) }},
	{name: "Error", want: 401, handle: func(_ *run, c call) { c.fail(401) }},
	{name: "Error after output", want: 200, handle: func(_ *run, c call) {
		c.text(200, "text")
		c.fail(500)
	}},
	{name: "Unknown route", path: "/unknown", want: 404},
	{name: "Redirect", want: 303, handle: func(_ *run, c call) {
		http.Redirect(c.w, c.r, "/next", http.StatusSeeOther)
	}},
	{name: "HEAD", method: "HEAD", want: 200, handle: func(_ *run, c call) { c.text(200, "text") }},
	{name: "File", method: "GET", want: 200, handle: func(_ *run, c call) { http.ServeFile(c.w, c.r, "go.sum") }},
	{name: "Streaming", want: 200, handle: stream},
	{name: "Hijacking", http1: true, want: 200, handle: hijack},
	{name: "Early hints (103)", want: 200, handle: func(_ *run, c call) {
		c.w.Header().Set("Link", "</style.css>; rel=preload")
		c.w.WriteHeader(103)
		c.text(200, "text")
	}},
	{name: "Trailers", want: 200, handle: func(_ *run, c call) {
		c.w.Header().Set("Trailer", "Declared")
		c.text(200, "text")
		c.w.Header().Set("Declared", "1")
		c.w.Header().Set(http.TrailerPrefix+"Undeclared", "2")
	}},
	{name: "Compression outside", outer: compression, want: 200, handle: plainText},
	{name: "Compression inside", inner: compression, want: 200, handle: plainText},
	{name: "Error, compression outside", outer: compression, want: 401, handle: func(_ *run, c call) { c.fail(401) }},
	{name: "Upload", upload: true, want: 200, handle: receive},
	{name: "Upload, then panic", upload: true, unsaved: true, preempted: true, handle: func(r *run, c call) {
		r.check(c.r.ParseMultipartForm(0))
		panic("handler")
	}},
	{name: "Panic", unsaved: true, preempted: true, handle: crash},
	{name: "Panic, recovery outside", outer: recovery, unsaved: true, want: 500, handle: crash},
	{name: "Panic, recovery inside", inner: recovery, want: 500, handle: crash},
	{name: "Panic after output", outer: recovery, want: 200, handle: func(_ *run, c call) {
		c.text(200, "text")
		panic("handler")
	}},
	{name: "Context timeout outside", outer: deadline, expires: true, handle: giveUp},
	{name: "Context timeout inside", inner: deadline, expires: true, handle: giveUp},
	{name: "`http.TimeoutHandler` outside, in time", outer: timeoutHandler, want: 401, handle: func(_ *run, c call) {
		c.fail(401)
	}},
	{
		name: "`http.TimeoutHandler` outside", outer: timeoutHandler, expires: true, preempted: true, want: 503,
		handle: overrun,
	},
	{name: "`http.TimeoutHandler` inside", expires: true, want: 503, handle: func(r *run, c call) {
		r.handlers.Add(1)
		http.TimeoutHandler(http.HandlerFunc(func(w http.ResponseWriter, request *http.Request) {
			defer r.handlers.Done()
			overrun(r, standardCall(w, request))
		}), never, "timed out").ServeHTTP(c.w, c.r)
	}},
}

func plainText(_ *run, c call) {
	c.w.Header().Set("Content-Type", "text/plain")
	c.text(200, "text")
}

func crash(*run, call) { panic("handler") }

// stream sends its second part only after the client has received the header.
func stream(r *run, c call) {
	parts := 0
	c.stream(func(w io.Writer) bool {
		if parts++; parts == 2 {
			r.await(r.received)
		}
		fmt.Fprintln(w, "part", parts)
		return parts < 3
	})
}

func hijack(r *run, c call) {
	conn, _, err := c.w.(http.Hijacker).Hijack()
	if !r.check(err) {
		return
	}
	defer conn.Close()
	fmt.Fprint(conn, "HTTP/1.1 200 OK\r\nConnection: close\r\n")
	r.check(c.w.Header().Write(conn))
	fmt.Fprint(conn, "\r\nhijacked")
}

func receive(r *run, c call) {
	if !r.check(c.r.ParseMultipartForm(0)) { // no memory, so the file goes to disk
		return
	}
	if len(r.uploads()) == 0 {
		r.t.Error("the upload created no temporary file")
	}
	c.text(200, c.r.MultipartForm.File["file"][0].Filename)
}

// giveUp returns without a response when the request times out.
func giveUp(r *run, c call) {
	r.expire()
	r.await(c.r.Context().Done())
}

// overrun responds after the request has timed out and the client has received the error.
func overrun(r *run, c call) {
	r.expire()
	r.await(r.received)
	c.text(200, "too late")
}
