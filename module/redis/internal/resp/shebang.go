package resp

import (
	"slices"
	"strings"
)

// scriptFlags lists the shebang flags that Redis accepts. Only no-writes has an effect here.
var scriptFlags = []string{"no-writes", "allow-oom", "allow-stale", "no-cluster", "allow-cross-slot-keys"}

// cutShebang parses and strips a leading shebang such as "#!lua flags=no-writes", preserving line numbers.
func cutShebang(text string) (rest string, readOnly bool, err error) {
	line, found := strings.CutPrefix(text, "#!")
	if !found {
		return text, false, nil
	}
	line, _, _ = strings.Cut(line, "\n")
	rest = text[len("#!")+len(line):]
	words := strings.Fields(line)
	if len(words) == 0 || words[0] != "lua" {
		return "", false, errorf("ERR Unexpected engine in script shebang: %s", line)
	}
	for _, word := range words[1:] {
		flags, found := strings.CutPrefix(word, "flags=")
		if !found {
			return "", false, errorf("ERR Unknown lua shebang option: %s", word)
		}
		for flag := range strings.SplitSeq(flags, ",") {
			if flag != "" && !slices.Contains(scriptFlags, flag) {
				return "", false, errorf("ERR Unexpected flag in script shebang: %s", flag)
			}
			readOnly = readOnly || flag == "no-writes"
		}
	}
	return rest, readOnly, nil
}
