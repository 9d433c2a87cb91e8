package cli

import (
	"fmt"
	"slices"
	"strings"
)

// synonyms maps what other programs call a command or a setting to its name here.
var synonyms = map[string]string{
	"start": "serve", "run": "serve", "stop": "drain", "nodes": "members", "ls": "list",
	"port": "http", "listen": "http", "bind": "http", "peers": "join", "seeds": "join", "c": "config",
}

// DidYouMean returns an error message suffix that suggests a known command, flag, variable or key for an unknown one,
// or "" if none is close enough. It recognizes typos, synonyms, and the last word of a name.
func DidYouMean(unknown string, known []string) string {
	words := strings.NewReplacer("--", "", envPrefix, "", "-", " ", "_", " ", ".", " ")
	want := strings.ToLower(words.Replace(unknown))
	isSynonym := func(name string) bool { return strings.EqualFold(words.Replace(name), synonyms[want]) }
	if slices.ContainsFunc(known, isSynonym) {
		want = synonyms[want]
	}
	best, least := "", min(3, len(want)/3)+1
	for _, name := range known {
		have := strings.ToLower(words.Replace(name))
		distance := editDistance(want, have)
		if strings.HasSuffix(have, " "+want) || slices.Equal(letters(want), letters(have)) {
			distance = min(distance, 1)
		}
		if distance < least || distance == least && len(name) < len(best) {
			best, least = name, distance
		}
	}
	if best == "" {
		return ""
	}
	return fmt.Sprintf("; did you mean %q?", best)
}

// letters returns the sorted bytes of word, which a transposition does not change.
func letters(word string) []byte { return slices.Sorted(slices.Values([]byte(word))) }

// editDistance returns the Levenshtein distance between a and b.
func editDistance(a, b string) int {
	row := make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}
	for i := range len(a) {
		diagonal := row[0]
		row[0] = i + 1
		for j := range len(b) {
			cost := diagonal
			if a[i] != b[j] {
				cost++
			}
			diagonal = row[j+1]
			row[j+1] = min(cost, row[j]+1, diagonal+1)
		}
	}
	return row[len(b)]
}
