#!/usr/bin/env bash
# crun.sh    makes sure that there is crun, with which agents start containers directly.
# Otherwise one line names the command to run, exit 2.
set -euo pipefail
cd "$(dirname "$0")"
. ./lib.sh

if command -v crun >/dev/null; then exit 0; fi
may_install || stop "crun is missing; run as root: apt-get install -y crun"
install crun
