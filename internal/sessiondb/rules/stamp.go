package rules

import (
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/tidwall/gjson"

	"klatch/proto"
)

// This file recognizes stamps. A stamp is a value that is simply replaced, such as the time of the last request or an
// access token. Six requests may each refresh one, and the application does not mind whose value stays.
//
// This is a guess. If it is wrong, one of two overlapping saves of the value is lost, as on a stock store.

const (
	// maxStampBytes limits the attributes that are examined. A change to a larger one is real.
	maxStampBytes = 16 << 10
	// maxStampAge is how far from the present a time may be. A balance of a billion is no time.
	maxStampAge = 366 * 24 * time.Hour
	// minToken is the length of the shortest token.
	minToken = 16
	// tokenAlphabet has the characters of Base64, of JWTs and of the tokens of common OAuth providers.
	tokenAlphabet = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_+/=.~!*$"
)

// timeLayouts are those of JavaScript's and Python's JSON, of Python's str, and of Flask.
var timeLayouts = []string{
	time.RFC3339, "2006-01-02T15:04:05", time.DateTime, time.DateTime + "Z07:00", time.RFC1123,
}

// stamps compares the values of one save.
type stamps struct {
	now    time.Time
	marked []string                              // see Snapshot.Stamps
	toJSON func(proto.Attribute) proto.Attribute // see Reads.ToJSON; may be nil

	onlyTimes bool // a token is no stamp
}

func (r Rules) stampsOf(snapshot Snapshot) stamps {
	return stamps{now: r.Now, marked: snapshot.Stamps, toJSON: snapshot.Reads.ToJSON}
}

// differReally reports whether an attribute differs between before and after by more than stamps.
func (s stamps) differReally(name string, before, after proto.Attributes) bool {
	switch {
	case after.Has(name) && slices.Contains(s.marked, name):
		return false
	case before.SameValue(name, after):
		return false
	case max(before.SizeOf(name), after.SizeOf(name)) > maxStampBytes:
		return true
	}
	old, had := before.Get(name)
	next, has := after.Get(name)
	if !had || !has {
		return true
	}
	if s.toJSON != nil {
		old, next = s.toJSON(old), s.toJSON(next)
	}
	if old.Kind != proto.JSON || next.Kind != proto.JSON {
		return true
	}
	return !s.onlyStampsDiffer(name, string(old.Data), string(next.Data), 0)
}

// onlyStampsDiffer compares two compact JSON values of the given name. A list or a new member is never a stamp.
func (s stamps) onlyStampsDiffer(name, before, after string, depth int) bool {
	if before == after {
		return true
	}
	old, next := gjson.Parse(before), gjson.Parse(after)
	switch {
	case depth > maxRemovalDepth || old.Type != next.Type:
		return false
	case old.IsObject() && next.IsObject():
		return s.onlyMembersDiffer(membersOf(before), membersOf(after), depth+1)
	case old.Type == gjson.Number:
		// OAuth's expires_in is 3599 in one response, and 3600 in the next.
		isLifetime := strings.Contains(strings.ToLower(strings.ReplaceAll(name, "_", "")), "expiresin")
		return isLifetime || (s.isTimestamp(old.Num) && s.isTimestamp(next.Num))
	case old.Type != gjson.String:
		return false
	case strings.HasPrefix(old.Str, "{") && gjson.Valid(old.Str) && gjson.Valid(next.Str):
		return s.onlyStampsDiffer(name, old.Str, next.Str, depth+1)
	}
	return (s.isTime(old.Str) && s.isTime(next.Str)) || (!s.onlyTimes && isNewToken(old.Str, next.Str))
}

func (s stamps) onlyMembersDiffer(before, after map[string]string, depth int) bool {
	if len(before) != len(after) || len(before) > maxRemovalMembers {
		return false
	}
	for name, old := range before {
		if next, exists := after[name]; !exists || !s.onlyStampsDiffer(name, old, next, depth) {
			return false
		}
	}
	return true
}

// isTimestamp reports whether n is near the present, in seconds, milliseconds, microseconds or nanoseconds since 1970.
func (s stamps) isTimestamp(n float64) bool {
	return slices.ContainsFunc([]float64{1, 1e3, 1e6, 1e9}, func(perSecond float64) bool {
		return math.Abs(n/perSecond-float64(s.now.Unix())) <= maxStampAge.Seconds()
	})
}

// isTime reports whether text is a time of day near the present. A mere date, such as that of a booking, is none.
func (s stamps) isTime(text string) bool {
	if n, err := strconv.ParseFloat(text, 64); err == nil {
		return s.isTimestamp(n)
	}
	return slices.ContainsFunc(timeLayouts, func(layout string) bool {
		t, err := time.Parse(layout, text)
		return err == nil && s.isTimestamp(float64(t.Unix()))
	})
}

// isNewToken reports whether one token has replaced another. An encoded or joined list grows instead.
func isNewToken(old, next string) bool {
	shorter, longer := old, next
	if len(shorter) > len(longer) {
		shorter, longer = longer, shorter
	}
	sameLength := len(longer)-len(shorter) <= max(4, len(shorter)/32)
	return sameLength && !strings.HasPrefix(longer, shorter) && isToken(old) && isToken(next)
}

func isToken(text string) bool {
	return len(text) >= minToken && strings.Trim(text, tokenAlphabet) == ""
}
