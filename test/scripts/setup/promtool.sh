#!/usr/bin/env bash
# Puts promtool, which checks the alerts in ops/monitoring, into bin/tools. It is a part of
# Debian's and Ubuntu's package prometheus, which is not installed, because that would start
# a server.
set -euo pipefail
cd "$(dirname "$0")"
. ./lib.sh
to=$(cd ../../.. && pwd)/bin/tools/promtool

if [ -x "$to" ] || command -v promtool >/dev/null; then exit 0; fi
is_debian || stop "promtool is missing: install Prometheus's promtool"
refresh
new=$(mktemp -d)
trap 'rm -rf "$new"' EXIT
say "Downloading promtool, a part of the package prometheus"
(cd "$new" && apt-get -qq -o APT::Sandbox::User=root download prometheus >&2) ||
	stop "apt-get could not download the package prometheus; run: apt-get update && apt-get download prometheus"
dpkg-deb -x "$new"/*.deb "$new/root"
mkdir -p "${to%/*}"
install_as=$(mktemp "$to.XXXX")
cp "$new/root/usr/bin/promtool" "$install_as"
chmod 755 "$install_as"
mv "$install_as" "$to"
