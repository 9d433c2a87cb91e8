#!/usr/bin/env bash
# Prints the licenses and notices of Go and of every module that a program links for GOOS and GOARCH. Fails if a module
# has no license, or one that is not permitted. The packages, the archives and the image contain the output.
# Usage: licenses.sh PACKAGE
set -euo pipefail
shopt -s nullglob nocaseglob
export LC_ALL=C CGO_ENABLED=0

# identify prints the permitted licenses that a file contains, or nothing if it adds a known restriction to them.
identify() {
	local text found=
	text=$(tr -cs '[:alnum:]' ' ' <"$1" | tr '[:upper:]' '[:lower:]')
	case $text in
	*'commons clause'* | *'business source license'* | *'server side public license'* | *'elastic license'* | \
		*'all advertising materials'* | *'good not evil'* | *'copies of this license document but changing it'*) # GPL
		return
		;;
	esac
	[[ $text != *'apache license version 2 0'* ]] || found+=' Apache-2.0'
	[[ $text != *'redistribution and use in source and binary forms with or without'* ]] || found+=' BSD'
	[[ $text != *'distribute this software for any purpose with or without fee is hereby'* ]] || found+=' ISC'
	[[ $text != *'permission is hereby granted free of charge to any person obtaining'* ]] || found+=' MIT'
	[[ $text != *'mozilla public license version 2 0'* ]] || found+=' MPL-2.0'
	echo "${found# }"
}

# directories prints "MODULE VERSION<tab>ROOT<tab>DIRECTORY" for each linked package and its parents within the module,
# since code that a module took from elsewhere has its license there.
directories() {
	# shellcheck disable=SC2016 # a Go template
	local format='{{with .Module}}{{if not .Main}}{{.Path}} {{.Version}}	{{.Dir}}	{{$.Dir}}{{end}}{{end}}'
	go list -deps -f "$format" "$1" |
		awk -F '\t' -v OFS='\t' 'NF { print; while (length($3) > length($2)) { sub("/[^/]*$", "", $3); print } }' |
		sort -u
}

refuse() {
	echo "$1; see docs/reference/platforms.md#licenses" >&2
	status=1
}

status=0
linked=$(directories "$1")
goroot=$(go env GOROOT)
[ -f "$goroot/LICENSE" ] || goroot=$goroot/.. # Homebrew

cat <<END
klatch contains Go's runtime and standard library, and the modules below, all unmodified.
To get the source code of a module, run: go mod download -json MODULE@VERSION

==== $(go env GOVERSION): LICENSE (BSD)

$(cat "$goroot/LICENSE")
END

while IFS=$'\t' read -r module root dir; do
	licensed=
	for file in "$dir"/{licen[sc]e,copying,copyright,notice,patents}*; do
		[[ -f $file && $file != *.go && $file != *.sh ]] || continue
		name=${file#"$root"/} licenses=
		case ${file##*/} in [Ll][Ii]* | [Cc][Oo][Pp][Yy][Ii]*)
			licensed=true licenses=$(identify "$file")
			[ -n "$licenses" ] || refuse "$module: $name is not a permitted license"
			;;
		esac
		printf '\n==== %s: %s%s\n\n' "$module" "$name" "${licenses:+ ($licenses)}"
		[[ $licenses != *MPL* ]] ||
			printf 'The source code is available under this license: go mod download -json %s\n\n' "${module/ /@}"
		cat "$file"
	done
	case $module in
	'github.com/ncruces/go-sqlite3-wasm/'*)
		[ "$dir" != "$root" ] || printf '\nThis module is a translation of SQLite, which is in the public domain.\n'
		;;
	esac
	[[ $dir != "$root" || $licensed ]] || refuse "$module has no license file"
done <<<"$linked"
exit $status
