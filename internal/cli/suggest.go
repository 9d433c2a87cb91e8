package cli

import "fmt"

// DidYouMean returns an error message suffix that suggests the known word closest to unknown, or "" if none is close
// enough.
func DidYouMean(unknown string, known []string) string {
	best, least := "", min(3, len(unknown)/2)+1
	for _, word := range known {
		if d := editDistance(unknown, word); d < least {
			best, least = word, d
		}
	}
	if best == "" {
		return ""
	}
	return fmt.Sprintf("; did you mean %q?", best)
}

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
