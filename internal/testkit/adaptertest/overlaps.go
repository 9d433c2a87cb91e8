package adaptertest

import "net/http"

// largeMap is a value that gob hardly ever encodes the same way twice.
const largeMap = `m={"a":1,"b":2,"c":3,"d":4,"e":5,"f":6,"g":7,"h":8,"i":9,"j":10}`

// The values of "seen" are times near the start of a synctest bubble.
var overlaps = []Overlap{
	{
		Name: "a cart keeps its total", Initial: `cart={} total=0`,
		Other: `cart={"laptop":900} total=900`, After: `cart={"pen":1} total=1`,
		Want: `cart={"pen":1} total=1`, Outcome: "overwritten",
		Protected: `cart={"laptop":900} total=900`,
	},
	{
		Name: "a cart with one key per item keeps its total", Initial: "total=0",
		Other: "laptop=900 total=900", After: "pen=1 total=1", Want: "pen=1 total=1", Outcome: "overwritten",
		Protected: "laptop=900 total=900",
	},
	{
		Name: "an unchanged session overwrites nothing", Initial: "a=1 " + largeMap,
		Other: "a=2", After: largeMap, Want: "a=2 " + largeMap,
	},
	{
		Name: "an independent key overwrites nothing", Initial: "a=1 flash=1",
		Other: "a=2", After: "-flash", Want: "a=2",
	},
	{
		Name: "an independent key is not overwritten", Initial: "_flash=1 a=1",
		Other: "a=2 flash=1 -_flash", After: "b=1", Want: "a=1 b=1 flash=1", Outcome: "overwritten",
		Protected: "a=2 flash=1",
	},
	{
		Name: "an independent key is saved when the rest is dropped", Method: http.MethodGet, Initial: "flash=1 user=1",
		Other: "-user b=1", After: "-flash a=1", Want: "b=1", Outcome: "dropped",
	},
	{
		Name: "an independent key is refused with the rest", Initial: "flash=1 user=1",
		Other: "-user", After: "-flash a=1", Want: "flash=1", Outcome: "refused",
	},
	{
		Name: "a logout link is not dropped", Method: http.MethodGet, Initial: "code=1 user=1",
		Other: "-code", After: "user=false", Want: "user=1", Outcome: "refused",
	},
	{
		Name: "a timestamp is dropped", Initial: "seen=946684801 user=1",
		Other: "-user seen=946684802", After: "seen=946684803", Want: "seen=946684802", Outcome: "dropped",
	},
	{
		Name: "a counter is not dropped", Initial: "hits=1 user=1",
		Other: "-user hits=2", After: "hits=3", Want: "hits=2", Outcome: "refused",
	},
	{
		Name: "strict refuses even a page", Strict: true, Method: http.MethodGet, Initial: "a=1",
		Other: "b=1", After: "c=1", Want: "a=1 b=1", Outcome: "refused",
	},
	{
		Name: "strict allows an unchanged session", Strict: true, Initial: "a=1",
		Other: "a=2", After: "a=1", Want: "a=2",
	},
	{
		Name: "strict ignores independent keys", Strict: true, Initial: largeMap,
		Other: "flash=1", After: "a=1 save a=2", Want: "a=2 flash=1 " + largeMap,
	},
	{
		Name: "a second save repeats nothing", Initial: "a=1",
		Before: "a=2 save", Other: "a=3", Want: "a=3",
	},
	{
		Name: "a second save replaces the session", Initial: "a=1",
		Before: "a=2 save", Other: "a=3 b=1", After: "c=1", Want: "a=2 c=1", Outcome: "overwritten",
		Protected: "a=3 b=1",
	},
	{
		Name: "an empty save does not advance the snapshot", Initial: "a=1",
		Other: "a=2", After: "save flash=1 save b=1", Want: "a=1 b=1 flash=1", Outcome: "overwritten",
		Protected: "a=2 flash=1",
	},
	{
		Name: "dropped changes remain unsaved", Initial: "seen=946684801 user=1",
		Other: "-user seen=946684802", After: "seen=946684803 save", Want: "seen=946684802", Outcome: "dropped dropped",
	},
	{
		Name: "a rotation continues from its snapshot", Initial: "a=1",
		Other: "a=2 b=1", After: "rotate", Want: "a=1", Outcome: "overwritten",
	},
	{
		Name: "strict allows a login to be submitted twice", Strict: true, Initial: "a=1",
		Other: "rotate user=1", After: "rotate user=1", Want: "a=1 user=1",
	},
}

// removals returns overlaps with the ways in which applications log out by hand.
func removals() (all []Overlap) {
	const initial = `a=1 auth={"user":1}`
	for logout, left := range map[string]string{
		"-auth":               "",
		"auth=false":          " auth=false",
		"auth=null":           " auth=null",
		"auth={}":             " auth={}",
		`auth={"user":false}`: ` auth={"user":false}`,
	} {
		all = append(all, Overlap{
			Name: "an action does not undo " + logout, Initial: initial,
			Other: logout, After: "a=2", Want: "a=1" + left, Outcome: "refused",
		}, Overlap{
			Name: "a page does not undo " + logout, Method: http.MethodGet, Initial: initial,
			Other: logout, After: "a=2", Want: "a=1" + left, Outcome: "dropped",
		}, Overlap{
			Name: "two requests can both do " + logout, Initial: initial,
			Other: logout, After: "a=2 " + logout, Want: "a=2" + left, Outcome: "overwritten",
		})
	}
	return all
}

// passwordResets returns overlaps in which Mallory sends the code for his own account together with /forgot for Ann's.
// Ann's account must not end up verified.
func passwordResets() (all []Overlap) {
	const (
		mallory = `account="mallory" code=1`
		ann     = `account="ann" code=2`
	)
	// Each reset is without effect on its own snapshot, so a store that merges differences would miss it.
	resets := map[string]string{"verified=false": " verified=false", "-verified": "", "clear": ""}
	for reset, unverified := range resets {
		initial := mallory + unverified
		forgot := reset + " " + ann
		all = append(all, Overlap{
			Name: "a code after " + reset, Initial: initial,
			Other: forgot, After: "verified=true", Want: mallory + " verified=true", Outcome: "overwritten",
			Protected: ann + unverified,
		}, Overlap{
			Name: "a code before " + reset, Initial: initial,
			Other: "verified=true", After: forgot, Want: ann + unverified, Outcome: "overwritten",
			Protected: mallory + " verified=true",
		}, Overlap{
			Name: "a code that rotates after " + reset, Initial: initial,
			Other: forgot, After: "rotate verified=true", Want: mallory + " verified=true", Outcome: "overwritten",
		}, Overlap{
			Name: "a popped code after " + reset, Initial: initial,
			Other: forgot, After: "-code verified=true",
			Want: `account="mallory" verified=true`, Outcome: "overwritten", Protected: ann + unverified,
		}, Overlap{
			Name: "a strict code after " + reset, Strict: true, Initial: initial,
			Other: forgot, After: "verified=true", Want: ann + unverified, Outcome: "refused",
		})
	}
	return all
}
