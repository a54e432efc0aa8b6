#!/usr/bin/env bash
# Installs SeaweedFS and the clients of AWS and Google into bin/tools/clouds, for test/system/clouds.
set -euo pipefail
cd "$(dirname "$0")/../../.."
. test/scripts/setup/lib.sh

# conda_tools NAME PACKAGE... installs packages of conda-forge into bin/tools/NAME, unless they are there already.
conda_tools() {
	local tools=$PWD/bin/tools/$1
	shift
	if [ "$(cat "$tools/installed" 2>/dev/null)" = "$*" ]; then return; fi
	command -v micromamba >/dev/null ||
		stop "micromamba is needed to install $*; put it into PATH"
	say "Installing from conda-forge: $*"
	rm -rf "$tools"
	quietly micromamba create --yes --prefix "$tools" --override-channels --channel conda-forge "$@" ||
		stop "micromamba could not install the packages, for the reason above."
	echo 'module tools // keeps the Go files of these packages out of ./...' >"$tools/go.mod"
	echo "$*" >"$tools/installed"
}

conda_tools clouds/server seaweedfs=4.18
conda_tools clouds/python awscli=2.36.47 google-auth=2.58.1 google-cloud-storage=3.13.0
npm_tools clouds/node google-auth-library@11.4.2
