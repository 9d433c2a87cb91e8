package redis

import "strings"

// scriptFlags lists the shebang flags that Redis accepts. Only no-writes has an effect here.
var scriptFlags = map[string]bool{
	"no-writes": true, "allow-oom": true, "allow-stale": true, "no-cluster": true, "allow-cross-slot-keys": true,
}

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
		return "", false, errorReply(printable("ERR Unexpected engine in script shebang: " + line))
	}
	for _, word := range words[1:] {
		flags, found := strings.CutPrefix(word, "flags=")
		if !found {
			return "", false, errorReply(printable("ERR Unknown lua shebang option: " + word))
		}
		for flag := range strings.SplitSeq(flags, ",") {
			if flag != "" && !scriptFlags[flag] {
				return "", false, errorReply(printable("ERR Unexpected flag in script shebang: " + flag))
			}
			readOnly = readOnly || flag == "no-writes"
		}
	}
	return rest, readOnly, nil
}
