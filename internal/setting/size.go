package setting

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
)

// sizePrefixes are the first letters of the units, from KiB upwards.
const sizePrefixes = "KMGT"

// sizeSyntax matches a number, with a unit's prefix and its "i". It takes two decimals at most, because much of the
// world reads 1.500 as 1500.
var sizeSyntax = regexp.MustCompile(`^(?i)(\+?\d+(?:\.\d\d?)?)[\s\p{Zs}]*(?:([` + sizePrefixes + `])(i?))?B?$`)

// Size accepts a number of bytes, with or without a binary unit: 1048576, 1MiB, 1.5 GiB as klatch status prints it, or
// 512Mi as Kubernetes has it.
func Size[N integer](field *N, least, most N) Value {
	return bounded(field, "bytes, such as 1048576 or 1MiB,", least, most, func(text string) (N, error) {
		bytes, err := parseSize(text)
		return N(bytes), err
	}, func(n N) string { return formatSize(int64(n)) })
}

func parseSize(text string) (int64, error) {
	parts := sizeSyntax.FindStringSubmatch(text)
	if parts == nil {
		return 0, errSyntax
	}
	number, prefix, isBinary := parts[1], strings.ToUpper(parts[2]), parts[3] != ""
	unit := int64(1)
	switch {
	case isBinary:
		unit <<= 10 * (strings.Index(sizePrefixes, prefix) + 1)
	case prefix != "": // 1G is 1024 MiB to Java and Docker, and 1000 MB to Redis and Kubernetes
		return 0, cause(fmt.Sprintf("this unit could count in steps of 1000 or of 1024: write %s%siB", number, prefix))
	case strings.Contains(number, "."):
		return 0, errSyntax
	}
	n, err := strconv.ParseFloat(number, 64) // exact for whole numbers up to Unbounded
	if err != nil || n*float64(unit) > Unbounded {
		return 0, errSyntax
	}
	return int64(n * float64(unit)), nil
}

// formatSize uses no unit above GiB, because nodes of all releases compare this text.
func formatSize(bytes int64) string {
	for power := 3; power > 0; power-- {
		if unit := int64(1) << (10 * power); bytes >= unit && bytes%unit == 0 {
			return fmt.Sprintf("%d%ciB", bytes/unit, sizePrefixes[power-1])
		}
	}
	return strconv.FormatInt(bytes, 10)
}
