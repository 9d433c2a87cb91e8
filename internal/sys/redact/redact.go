// Package redact masks the parts of key names and URLs that may let someone log in, such as the cookie in
// "PHPREDIS_SESSION:<cookie>", and leaves ordinary names such as "cart:42" readable.
//
// A masked text is its safe beginning, an ellipsis, and a fingerprint that tells it from others: "sess:…Qm9vX2Zh". The
// safe beginning ends
//
//   - after a word that announces a credential, such as "sess", "session" or "token";
//   - before a run of 16 or more characters of the hex and Base64 alphabets, unless it consists of words and numbers;
//   - before the first unprintable character, and after 256 bytes.
//
// A short secret that no word announces is not recognized.
//
// Filters must be applied to the masked text. A filter on the original would reveal it, one character at a time.
package redact

import (
	"crypto/sha256"
	"encoding/base64"
	"regexp"
	"strings"
	"unicode"
	"unicode/utf8"
)

const (
	// Ellipsis stands for the masked part of a text.
	Ellipsis = "…"

	maxShown  = 256 // bytes
	minSecret = 16  // characters; the shortest session IDs in common use have 22
	minHidden = 20  // characters of a suspect run that stay hidden, even if they begin with a word
)

var (
	// announcement matches a credential's label with the punctuation after it.
	announcement = regexp.MustCompile(`(?i)(?:(?:sess|session|token|secret|password|cookie|ticket|signature|api_?key)` +
		`(?:s|[_-]?id|[_-]?key)?|(?:^|[^a-z])(?:sid|sig|jwt|otp|auth|nonce|csrf))[^a-z0-9]+|[?&](?:key|code)=`)

	// The runs that could hold a secret. In a URL, a slash ends a run unless it is in the query.
	nameRun  = regexp.MustCompile(`[\w+/=,.%~-]+`)
	pathRun  = regexp.MustCompile(`[\w+,.%~-]+`)
	queryRun = regexp.MustCompile(`[\w+/,.%~-]+`)

	piece   = regexp.MustCompile(`(?:%[[:xdigit:]]{2})+|[[:alnum:]]+`)
	word    = regexp.MustCompile(`^(?:%.*|\d{1,13}|(?:[A-Z]?[a-z]{1,14}|[A-Z]{1,12})\d{0,6})$`)
	uuid    = regexp.MustCompile(`[[:xdigit:]]{4}-[[:xdigit:]]{12}`)
	leading = regexp.MustCompile(`^(?:[a-z]{3,14}[_./-])+`)
)

// Name masks the name of a Redis key, a lock or a cache entry. It returns an ordinary name unchanged. The result is
// printable UTF-8 of at most 267 bytes.
func Name(name string) string {
	head := name[:min(len(name), 2*maxShown)] // a run that starts in the shown part is long enough to be judged
	return mask(name, beforeSecret(head, nameRun))
}

// URL is like [Name], for a URL or a part of one that begins with the host or the path.
func URL(url string) string {
	path, query, hasQuery := strings.Cut(url[:min(len(url), 2*maxShown)], "?")
	safe := beforeSecret(path, pathRun)
	if safe == len(path) && hasQuery {
		safe += len("?") + beforeSecret(query, queryRun)
	}
	return mask(url, safe)
}

// beforeSecret returns the length of the part of text that precedes the first suspect run.
func beforeSecret(text string, runs *regexp.Regexp) int {
	for _, at := range runs.FindAllStringIndex(text, -1) {
		if run := text[at[0]:at[1]]; len(run) >= minSecret && !readable(run) {
			return at[0] + len(leading.FindString(run[:max(len(run)-minHidden, 0)]))
		}
	}
	return len(text)
}

// readable reports whether a run consists of words and numbers.
func readable(run string) bool {
	for _, p := range piece.FindAllString(run, -1) {
		if !word.MatchString(p) {
			return false
		}
	}
	return !uuid.MatchString(run)
}

// mask shows at most the first safe bytes of text.
func mask(text string, safe int) string {
	shown := text[:min(safe, maxShown)]
	if at := announcement.FindStringIndex(shown); at != nil {
		shown = shown[:at[1]]
	}
	if i := strings.IndexFunc(shown, func(r rune) bool { return r == utf8.RuneError || !unicode.IsPrint(r) }); i >= 0 {
		shown = shown[:i]
	}
	if shown == text {
		return text
	}
	sum := sha256.Sum256([]byte(text))
	return shown + Ellipsis + base64.RawURLEncoding.EncodeToString(sum[:6])
}
