#!/usr/bin/env bash
# tools.sh PROGRAM...    makes sure that these programs are there. It names the packages of
# those that are missing and installs them. If it may not, one line names the command to
# run, exit 2.
set -euo pipefail
cd "$(dirname "$0")"
. ./lib.sh

packages=()
for program; do
	if command -v "$program" >/dev/null; then continue; fi
	# This one is a module, without which Debian's Python creates no virtual environment.
	if [ "$program" = python3-venv ] && python3 -c 'import ensurepip, venv' 2>/dev/null; then continue; fi
	if [[ $program = fonts-* ]] && dpkg -s "$program" >/dev/null 2>&1; then continue; fi
	case $program in
	bwrap) packages+=(bubblewrap) ;;
	chromium) command -v google-chrome >/dev/null || packages+=(chromium fonts-dejavu-core) ;;
	ip) packages+=(iproute2) ;;
	mkfs.ext4) packages+=(e2fsprogs) ;;
	wine) packages+=(wine wine64) ;;
	x86_64-w64-mingw32-ld) packages+=(binutils-mingw-w64-x86-64) ;;
	*) packages+=("$program") ;;
	esac
done
if [ ${#packages[@]} = 0 ]; then exit 0; fi
may_install || stop "Some programs are missing; run as root: apt-get install -y ${packages[*]}"

# These packages start a server for the whole machine when they are new. Tests start their own.
servers=()
for package in docker-registry haproxy; do
	if [[ " ${packages[*]} " == *" $package "* ]] && ! dpkg -s "$package" >/dev/null 2>&1; then servers+=("$package"); fi
done
install "${packages[@]}"
if [ -d /run/systemd/system ] && [ ${#servers[@]} -gt 0 ]; then systemctl disable --now "${servers[@]}" >&2; fi
