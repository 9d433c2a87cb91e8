package rules

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
)

// This file rejects the syntax of Varnish and nginx. Taken literally, a regular expression would never match, and a
// rule that should keep pages private would have no effect.

var (
	// quoted matches a character in brackets, which stands for itself as it does in shells and regular expressions.
	quoted = regexp.MustCompile(`\[([][(){}|\\^$,.~?])\]`)
	// foreign matches the syntax of regular expressions and lists. Its first character is the one to quote.
	foreign = regexp.MustCompile(`[][(){}|\\^,]|\.[*+?]|\$$|^~`)
	// subscripts matches a name such as filter[color] or ids[].
	subscripts = regexp.MustCompile(`^([^[]+)(\[[\w*]*\])+$`)
	// network matches the start of an IPv4 address, such as 10.1.*, in which .* is not a regular expression.
	network = regexp.MustCompile(`^(\d+\.)+\*$`)
	// variable matches a variable of nginx or VCL.
	variable = regexp.MustCompile(`\B\$\{?[a-z]|\b((be)?re(q|sp)|obj)\.http\.|` +
		`^((client|server|remote)\.ip|(be)?req\.(url|method|xid)|obj\.hits)$`)
)

// unquote removes the brackets around quoted characters.
func unquote(pattern string) string { return quoted.ReplaceAllString(pattern, "$1") }

// checkWildcards returns an error if pattern looks like a regular expression or a list. example shows the right form.
func checkWildcards(pattern, example string) error {
	found := foreign.FindString(quoted.ReplaceAllString(pattern, "_"))
	if found == "" || network.MatchString(pattern) {
		return nil
	}
	return fmt.Errorf(`regular expressions are not supported, nor lists within a pattern; use * for any text and a `+
		`YAML list for alternatives, as in %s. For a literal %c, write "[%[2]c]"`, example, found[0])
}

// checkNameWildcards is like checkWildcards, for the name of a cookie or a query parameter.
func checkNameWildcards(name string) error {
	const example = "[SESS*, cart]"
	if strings.Contains(quoted.ReplaceAllString(name, ""), "?") {
		return errors.New("regular expressions are not supported; use * for any text, as in " + example)
	}
	return checkWildcards(subscripts.ReplaceAllString(name, "$1"), example)
}

// checkConstant returns an error if the value of a header refers to a variable. The error does not echo the value,
// which may be a credential.
func checkConstant(value string) error {
	if variable.MatchString(value) {
		return errors.New("values are sent literally, and there are no variables such as $host or req.http.Host; " +
			"the origin already receives the client's Host, X-Forwarded-For and X-Forwarded-Proto")
	}
	return nil
}
