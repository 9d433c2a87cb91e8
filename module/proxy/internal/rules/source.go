package rules

// Source identifies where the rules in force come from.
type Source string

// The sources of rules, in increasing order of precedence.
const (
	NoSource Source = "none"
	FromFile Source = "file" // the node's settings, normally its configuration file
	FromAPI  Source = "api"
	// Unparsable means that this release cannot parse the rules set through the API, so the cache is bypassed.
	Unparsable Source = "invalid"
)

// Describe returns a phrase for operators.
func (s Source) Describe() string {
	switch s {
	case FromFile:
		return "rules from the configuration file"
	case FromAPI:
		return "rules set through the API"
	case Unparsable:
		return "rules set through the API that this release cannot parse, so the cache is bypassed"
	}
	return "no rules"
}
