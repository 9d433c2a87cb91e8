#!/bin/sh
# Makes the secrets of docker-compose.yml in deploy/secrets. What is there already is kept.
set -eu

directory=$(dirname "$0")/secrets
umask 077
mkdir -p "$directory"
# The directory keeps other users of this machine out. The files in it are readable for all, because containers see
# only the file, as another user than its owner.
chmod 700 "$directory"

make_secret() { # NAME COMMAND…
	file=$directory/$1
	shift
	made=
	# docker-compose 1.29 makes an empty directory of a file that it misses.
	[ ! -d "$file" ] || rmdir "$file"
	if [ -s "$file" ]; then
		echo "kept $file"
		return
	fi
	value=$("$@")
	printf '%s\n' "$value" >"$file.new"
	chmod 644 "$file.new"
	mv "$file.new" "$file"
	made=yes
	echo "made $file"
}

base64_of_32_bytes() { head -c 32 /dev/urandom | base64; }
hex_of_24_bytes() { head -c 24 /dev/urandom | od -An -v -tx1 | tr -d ' \n'; }

# What the nodes know of the tokens: as klatch token new prints it.
line_of_token() { # NAME SCOPE
	hash=$(printf %s "$(cat "$directory/$1_token")" | sha256sum | cut -d ' ' -f 1)
	echo "$1 $hash $2"
}
lines_of_tokens() {
	line_of_token admin admin
	line_of_token metrics metrics
	line_of_token app write
}

# If a lost token is made anew, its line gets the new hash. The file stays the same one, because a mount holds on to it.
make_token() { # NAME
	make_secret "$1_token" hex_of_24_bytes
	if [ -z "$made" ] || [ ! -f "$directory/api_tokens" ]; then
		return
	fi
	hash=$(line_of_token "$1" - | cut -d ' ' -f 2)
	changed=$(sed -E "s/^([[:space:]]*$1[[:space:]]+)[0-9a-f]{64}([[:space:]])/\\1$hash\\2/" "$directory/api_tokens")
	if [ "$changed" != "$(cat "$directory/api_tokens")" ]; then
		printf '%s\n' "$changed" >"$directory/api_tokens"
		echo "changed $directory/api_tokens: the new token of $1"
	fi
}

make_token admin
make_token metrics
make_token app
make_secret api_tokens lines_of_tokens
make_secret cluster_secret base64_of_32_bytes
make_secret grafana_password hex_of_24_bytes
# For deploy/couchbase/compose.yml:
make_secret couchbase_admin_password hex_of_24_bytes
make_secret store_password hex_of_24_bytes
