package api

import (
	"net/http"
	"strings"
	"time"

	"klatch/internal/document"
	"klatch/internal/http/problem"
	"klatch/proto"
)

func etag(v proto.Version) string { return string(appendVersion(make([]byte, 0, 24), v)) }

// setETag sets the ETag header to a version.
func (c Call) setETag(v proto.Version) { c.SetHeader("Etag", etag(v)) }

// notModified sets the ETag. If the client has that version, notModified also responds with 304 and returns true.
func (c Call) notModified(version proto.Version) bool {
	c.setETag(version)
	if !c.clientHas(version) {
		return false
	}
	c.W.WriteHeader(http.StatusNotModified)
	return true
}

// clientHas reports whether a version matches If-None-Match by weak comparison (RFC 9110, 13.1.2).
func (c Call) clientHas(version proto.Version) bool {
	fields := c.Request.Header["If-None-Match"]
	if fields == nil {
		return false
	}
	current := etag(version)
	for tag := range strings.SplitSeq(strings.Join(fields, ","), ",") {
		tag = strings.TrimSpace(tag)
		if tag == "*" || strings.TrimPrefix(tag, "W/") == current {
			return true
		}
	}
	return false
}

// matchesNothing is a version that no session can have. ifMatch returns it for an unsatisfiable precondition.
const matchesNothing = proto.MaxVersion

// ifMatch returns the version in the If-Match header, or zero if any version is acceptable.
func (c Call) ifMatch() (proto.Version, error) {
	fields := c.Request.Header["If-Match"]
	condition := strings.TrimSpace(strings.Join(fields, ","))
	tag := strings.TrimPrefix(condition, "W/")
	switch {
	case len(fields) == 0 || condition == "*":
		return 0, nil
	case strings.Contains(condition, ",") || len(tag) < 2 || tag[0] != '"' || tag[len(tag)-1] != '"':
		return 0, problem.BadRequest(`Header If-Match: send one entity tag in quotes, `+
			`the ETag of the version that you have read, such as "%d".`, proto.VersionAt(time.Now()))
	}
	version, err := proto.ParseVersion(condition[1 : len(condition)-1])
	if err != nil || etag(version) != condition || version == 0 {
		return matchesNothing, nil // foreign and weak tags never match (RFC 9110, 13.1.1)
	}
	return version, nil
}

// precondition parses the If-Match and If-None-Match headers of a write to a document or a tenant.
func (c Call) precondition() (document.Condition, error) {
	version, err := c.ifMatch()
	absent := c.Request.Header["If-None-Match"]
	if err == nil && absent != nil && strings.TrimSpace(strings.Join(absent, ",")) != "*" {
		err = problem.BadRequest("Header If-None-Match: use *, which creates a document only if there is none.")
	}
	return document.Condition{Version: version, Exists: c.Request.Header["If-Match"] != nil, Absent: absent != nil}, err
}
