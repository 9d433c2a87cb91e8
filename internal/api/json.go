package api

import (
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"errors"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"go.uber.org/zap"

	"klatch/internal/appcache"
	"klatch/internal/budget"
	"klatch/internal/clock"
	"klatch/internal/http/problem"
	"klatch/internal/sessiondb/locks"
	"klatch/internal/sessiondb/rules"
)

// errEncoding reports that a response body cannot be encoded, which is a bug.
var errEncoding = errors.New("cannot encode the response as JSON")

// writeJSON responds with a status and a JSON body.
func (c Call) writeJSON(status int, body any) error {
	text, err := jsonv2.Marshal(body, jsonOptions)
	if err != nil {
		c.api.Service.Logger.Error(errEncoding.Error(), zap.Error(err))
		return errEncoding
	}
	return c.writeEncoded(status, text)
}

// writeEncoded writes a response whose JSON body is already encoded.
func (c Call) writeEncoded(status int, text []byte) error {
	c.SetHeader("Content-Type", "application/json")
	c.SetHeader("Cache-Control", "no-store")
	return c.write(status, append(text, '\n'))
}

// jsonOptions keep the rules of encoding/json, but reject unknown fields. They do not escape <, > and &, so that
// attributes round-trip unchanged.
var jsonOptions = jsonv2.JoinOptions(json.DefaultOptionsV1(),
	jsonv2.RejectUnknownMembers(true), jsontext.EscapeForHTML(false))

// readBody reads the whole request body. On success the result is non-nil.
func (c Call) readBody(limit int) ([]byte, error) {
	body, err := c.bufferBody(http.MaxBytesReader(c.W, c.Request.Body, int64(limit)), limit)
	advice := "Send less, or raise session.max-bytes."
	if c.tenant == nil || limit == appcache.MaxBodyBytes || limit == appcache.MaxLargeBodyBytes { // no setting helps
		advice = "Send less."
	}
	switch _, tooLarge := errors.AsType[*http.MaxBytesError](err); {
	case tooLarge, c.Request.ContentLength > int64(limit): // a WebSocket may have discarded the body
		return nil, problem.TooLarge("The body is over %d bytes. No changes were made. %s", limit, advice)
	case errors.Is(err, budget.ErrExhausted):
		return nil, err
	case errors.Is(err, os.ErrDeadlineExceeded):
		return nil, problem.New(http.StatusRequestTimeout, "request-timeout", "The request took too long",
			"The body did not arrive within %s. No changes were made. Send it again.", requestTimeout)
	case err != nil:
		return nil, problem.BadRequest("The body could not be read: %v.", err)
	}
	return body, nil
}

// maxAdminBody is the body size limit for node and cluster requests.
const maxAdminBody = 1 << 20

// readJSON decodes the request body into v. For a tenant's data, the body may be as large as a document.
func (c Call) readJSON(v any) error {
	if c.tenant == nil {
		return c.readLimitedJSON(v, maxAdminBody)
	}
	return c.readLimitedJSON(v, c.tenant.Sessions.Settings.MaxBytes)
}

// readOptionalJSON is like readJSON, but accepts a request without a body.
func (c Call) readOptionalJSON(v any) error {
	if c.Request.ContentLength == 0 {
		return nil
	}
	return c.readJSON(v)
}

// readLimitedJSON decodes a request body of at most limit bytes into v.
func (c Call) readLimitedJSON(v any, limit int) error {
	body, err := c.readBody(limit)
	if err != nil {
		return err
	}
	return c.parseJSON(body, v)
}

// parseJSON decodes a request body into v.
func (c Call) parseJSON(body []byte, v any) error {
	if bytes.HasPrefix(body, []byte("\ufeff")) {
		return problem.BadRequest("The body starts with a byte order mark, which JSON forbids. Send UTF-8 without one.")
	}
	if first := bytes.TrimSpace(body); len(first) == 0 {
		return problem.BadRequest("The body is empty; send JSON.")
	} else if first[0] != '{' {
		return problem.BadRequest("The body must be a JSON object.")
	}
	if err := c.reserveDecoded(body, v); err != nil {
		return err
	}
	if err := decodeJSON(body, v); err != nil {
		return jsonProblem(err)
	}
	return nil
}

// decodeJSON decodes text, which must be exactly one JSON value. Unknown fields are an error.
func decodeJSON(text []byte, v any) error {
	if !utf8.Valid(text) {
		return errors.New("the text is not UTF-8")
	}
	// Unmarshal would scan the body of every session write once more. It is needed only to describe an error.
	if a, ok := v.(*attributes); ok && json.Valid(text) && a.UnmarshalJSON(text) == nil {
		return nil
	}
	return jsonv2.Unmarshal(text, v, jsonOptions)
}

// jsonProblem describes an error from decodeJSON.
func jsonProblem(err error) problem.Problem {
	var syntax *json.SyntaxError
	var kind *json.UnmarshalTypeError
	switch {
	case errors.As(err, &syntax):
		return problem.BadRequest("The body is not JSON: %v at byte %d.", syntax, syntax.Offset)
	case errors.As(err, &kind):
		where := "The body"
		if kind.Field != "" {
			where = fmt.Sprintf("Field %q", jsonPath(kind.Field))
		}
		return problem.BadRequest("%s must be %s, not %s.", where, jsonKind(kind.Type.Kind().String()), kind.Value)
	default:
		return problem.BadRequest("The body is not valid: %s.", strings.TrimPrefix(err.Error(), "json: "))
	}
}

// jsonPath removes the names of embedded Go structs from the path of a field. No JSON field starts with a capital.
func jsonPath(field string) string {
	isGoName := func(name string) bool { return name != "" && unicode.IsUpper(rune(name[0])) }
	return strings.Join(slices.DeleteFunc(strings.Split(field, "."), isGoName), ".")
}

func jsonKind(goKind string) string {
	switch goKind {
	case "map", "struct":
		return "an object"
	case "slice", "array":
		return "an array"
	case "string":
		return "a string"
	default:
		return "another type"
	}
}

// duration is a JSON duration: a string such as "30m", a number of seconds, or "never".
type duration time.Duration

// UnmarshalJSON implements json.Unmarshaler.
func (d *duration) UnmarshalJSON(text []byte) error {
	var word string
	var seconds float64
	switch {
	case string(text) == "null":
		return nil
	case json.Unmarshal(text, &word) == nil && word == "never":
		*d = duration(rules.Never)
		return nil
	case json.Unmarshal(text, &word) == nil:
		if parsed, err := clock.ParseDuration(word); err == nil && parsed >= time.Nanosecond {
			*d = duration(parsed)
			return nil
		}
	case json.Unmarshal(text, &seconds) == nil:
		const shortest, longest = 1e-9, 1e9 // a nanosecond to 31 years
		if seconds >= shortest && seconds <= longest {
			*d = duration(seconds * float64(time.Second))
			return nil
		}
	}
	return fmt.Errorf(`duration %.40s: use a form like "30m", a number of seconds, or "never"`, text)
}

// parseDuration parses a query parameter in any of the JSON duration formats, without the quotes.
func parseDuration(text string) (time.Duration, error) {
	var d duration
	err := d.UnmarshalJSON(quoted(text))
	return time.Duration(d), err
}

// quoted converts a query parameter to a JSON number if it is numeric, and to a JSON string otherwise.
func quoted(text string) []byte {
	if _, err := strconv.ParseFloat(text, 64); err != nil {
		text = strconv.Quote(text)
	}
	return []byte(text)
}

// maxWait is how long a request may wait for a lock. JSON 0 (do not wait) maps to a negative value, because in Go zero
// selects the default.
type maxWait time.Duration

// UnmarshalJSON implements json.Unmarshaler.
func (p *maxWait) UnmarshalJSON(text []byte) error {
	switch string(text) {
	case "0", `"0"`, `"0s"`:
		*p = -1
		return nil
	}
	var d duration
	if err := d.UnmarshalJSON(text); err != nil || d < 0 || time.Duration(d) > locks.MaxWait {
		return fmt.Errorf(`wait %.40s: use a form like "5s" or a number of seconds, up to %s, or 0 not to wait`,
			text, locks.MaxWait)
	}
	*p = maxWait(d)
	return nil
}

// MarshalJSON implements json.Marshaler.
func (d duration) MarshalJSON() ([]byte, error) { return json.Marshal(d.String()) }

// String formats d as in "30m". Zero is "never", matching its meaning in stored records.
func (d duration) String() string {
	if d == 0 {
		return "never"
	}
	text := time.Duration(d).String()
	if strings.HasSuffix(text, "m0s") {
		text = strings.TrimSuffix(text, "0s")
	}
	if strings.HasSuffix(text, "h0m") {
		text = strings.TrimSuffix(text, "0m")
	}
	return text
}
