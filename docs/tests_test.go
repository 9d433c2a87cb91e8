package docs

import (
	"regexp"
	"slices"
	"strings"
	"testing"
)

// promisingPages are the pages in which every claim needs evidence. A claim is a paragraph, a list item or a table row.
// It ends with a comment that names the tests or make targets that prove it, or says that it needs none:
//
//	<!-- TestIfMatch, make compare-redis -->
//	<!-- no promise -->
var promisingPages = []string{"README.md", "SECURITY.md", "docs/reference/guarantees.md"}

const noPromise = "no promise"

var (
	testDeclaration   = regexp.MustCompile(`(?m)^func ((?:Test|Fuzz)\w+)\(`)
	targetDeclaration = regexp.MustCompile(`(?m)^([a-z0-9-]+):`)
	mention           = regexp.MustCompile("`((?:Test|Fuzz)[A-Z]\\w*|make [a-z0-9-]+)")

	evidence       = regexp.MustCompile(`(?s)<!--(.*?)-->`)
	tableHeader    = regexp.MustCompile(`(?m)^\|.*\n\|[-:| ]+$`)
	headingOrImage = regexp.MustCompile(`(?m)^(#+ .*|!\[.*\]\(.*\))$`)
	itemOrRow      = regexp.MustCompile(`(?m)^ *([-*] |\d+\. |\|)`)
)

func TestClaimsHaveEvidence(t *testing.T) {
	t.Chdir("..")
	declared := map[string]bool{}
	for _, path := range files(t, ".go") {
		if strings.HasSuffix(path, "_test.go") {
			for _, match := range testDeclaration.FindAllStringSubmatch(read(t, path), -1) {
				declared[match[1]] = true
			}
		}
	}
	for _, match := range targetDeclaration.FindAllStringSubmatch(read(t, "Makefile"), -1) {
		declared["make "+match[1]] = true
	}
	for _, path := range promisingPages {
		all := claims(prose(t, path))
		if len(all) == 0 {
			t.Errorf("%s has no claims, want some", path)
		}
		for _, claim := range all {
			if problem := checkClaim(claim, declared); problem != "" {
				t.Errorf("%s: %s:\n%s", path, problem, claim)
			}
		}
	}
}

func TestCheckClaimRejectsMissingEvidence(t *testing.T) {
	declared := map[string]bool{"TestA": true, "make a": true}
	for page, want := range map[string]int{
		"# Title\n\n![A picture](a.webp)\n":                         0,
		"Fast.\n<!-- TestA,\nmake a -->\n":                          0,
		"See below. <!-- no promise -->":                            0,
		"Fast.\n\nSafe. <!-- TestA -->":                             1,
		"Fast. <!-- -->":                                            1,
		"Fast. <!-- TestA, TestB -->":                               1,
		"Fast. <!-- make b -->":                                     1,
		"Run `make b`. <!-- no promise -->":                         1,
		"It is:\n- Fast.\n- Safe.\n  <!-- TestA -->\n1. Small.":     3,
		"| A | B |\n|---|---|\n| 1 | 2 <!-- TestA --> |\n| 3 | 4 |": 1,
	} {
		failing := slices.DeleteFunc(claims(page), func(claim string) bool { return checkClaim(claim, declared) == "" })
		if len(failing) != want {
			t.Errorf("claims without evidence in %q = %q, want %d", page, failing, want)
		}
	}
}

// claims returns the paragraphs, list items and table rows of a page without code blocks.
func claims(page string) (all []string) {
	page = headingOrImage.ReplaceAllString(tableHeader.ReplaceAllString(page, ""), "")
	for claim := range strings.SplitSeq(itemOrRow.ReplaceAllString(page, "\n$0"), "\n\n") {
		if claim = strings.TrimSpace(claim); claim != "" {
			all = append(all, claim)
		}
	}
	return all
}

// checkClaim returns what is wrong with a claim's evidence, or "". The tests and targets in its text must exist too.
func checkClaim(claim string, declared map[string]bool) (problem string) {
	comment := evidence.FindStringSubmatch(claim)
	if comment == nil {
		return "no evidence; add <!-- TestName, make target -->, or <!-- " + noPromise + " -->"
	}
	cited := strings.Split(comment[1], ",")
	for _, match := range mention.FindAllStringSubmatch(claim, -1) {
		cited = append(cited, match[1])
	}
	for _, name := range cited {
		if name = strings.Join(strings.Fields(name), " "); name != noPromise && !declared[name] {
			return "`" + name + "` is neither a test nor a make target; cite what proves the claim now"
		}
	}
	return ""
}
