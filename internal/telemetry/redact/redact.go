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
	// ellipsis stands for the masked part of a text.
	ellipsis = "…"

	maxShown  = 256 // bytes
	minSecret = 16  // characters; the shortest session IDs in common use have 22
	minHidden = 20  // characters of a suspect run that stay hidden, even if they begin with a word
)

// label matches a word that announces a credential.
const label = `(?i)(?:(?:sess|session|token|secret|password|cookie|signature|api_?key)(?:s|[_-]?id|[_-]?key)?|` +
	`(?:^|[^a-z])(?:sid|sig|jwt|otp|auth|nonce|csrf|pwd|passwd))`

var (
	nameLabel = regexp.MustCompile(label + `[^a-z0-9]+`)
	urlLabel  = regexp.MustCompile(label + `=|[?&](?:key|code|ticket|pass)=`)

	origin = regexp.MustCompile(`^https?://[^/?@]{0,255}(?:/|$)`)
	asset  = regexp.MustCompile(`^[^?;]*\.(?:m?js|css|map|woff2?|svg|png|jpe?g|gif|webp|avif|ico)$`)

	// The runs that could hold a secret. In a URL, a slash ends a run unless it is in the query.
	nameRun  = regexp.MustCompile(`[\w+/=,.%~-]+`)
	pathRun  = regexp.MustCompile(`[\w+,.%~-]+`)
	queryRun = regexp.MustCompile(`[\w+/,.%~-]+`)

	piece = regexp.MustCompile(`(?:%[[:xdigit:]]{2})+|[[:alnum:]]+`)
	word  = regexp.MustCompile(`^(?:%.*|\d{1,13}|(?:[A-Z]?[a-z]{1,14}|[A-Z]{1,12})\d{0,6}|` +
		`k8s|i18n|l10n|a11y|b2b|b2c|e2e)$`)
	uuid    = regexp.MustCompile(`[[:xdigit:]]{4}-[[:xdigit:]]{12}`)
	leading = regexp.MustCompile(`^(?:[a-z]{3,14}[_./-])+`)
)

// Name masks a client's name for something, such as a document ID. It returns an ordinary name unchanged. The result is
// printable UTF-8 of at most 267 bytes.
func Name(name string) string {
	head := name[:min(len(name), 2*maxShown)] // a run that starts in the shown part is long enough to be judged
	return mask(name, beforeSecret(head, nameRun), nameLabel)
}

// URL is like [Name], for a URL or its path and query. Only a parameter's name announces a credential. The scheme and
// the host are shown, and so is the file name of a script, style sheet, font or image, which often contains a hash.
func URL(url string) string {
	path, query, hasQuery := strings.Cut(url[:min(len(url), 2*maxShown)], "?")
	start, end := len(origin.FindString(path)), len(path)
	if asset.MatchString(path) {
		end = max(start, strings.LastIndexByte(path, '/'))
	}
	safe := start + beforeSecret(path[start:end], pathRun)
	if safe == end {
		safe = len(path)
		if hasQuery {
			safe += len("?") + beforeSecret(query, queryRun)
		}
	}
	return mask(url, safe, urlLabel)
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
func mask(text string, safe int, labels *regexp.Regexp) string {
	shown := text[:min(safe, maxShown)]
	if at := labels.FindStringIndex(shown); at != nil {
		shown = shown[:at[1]]
	}
	if i := strings.IndexFunc(shown, unprintable); i >= 0 {
		shown = shown[:i]
	}
	if shown == text {
		return text
	}
	return shown + ellipsis + fingerprint(text)
}

func fingerprint(text string) string {
	sum := sha256.Sum256([]byte(text))
	return base64.RawURLEncoding.EncodeToString(sum[:6])
}

// unprintable includes the ellipsis, so that it always marks a masked text.
func unprintable(r rune) bool { return r == utf8.RuneError || r == '…' || !unicode.IsPrint(r) }
