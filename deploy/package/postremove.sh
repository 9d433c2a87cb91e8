#!/bin/sh
# Runs after removal. Only "apt-get purge" deletes the data. The user is kept, because it may own files elsewhere.
set -e

[ ! -d /run/systemd/system ] || systemctl daemon-reload
[ "$1" != purge ] || rm -rf /var/lib/klatch
