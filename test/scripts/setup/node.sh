#!/usr/bin/env bash
# Puts a current Node.js into bin/tools/node/bin. With Debian's version, E2B's newer SDK never speaks HTTP/2.
# It takes the build of conda-forge if micromamba is installed, and otherwise the copy that npm has.
set -euo pipefail
cd "$(dirname "$0")/../../.."
. test/scripts/setup/lib.sh
version=26.10.0 dir=$PWD/bin/tools/node

if [ "$("$dir/bin/node" --version 2>/dev/null)" = v$version ]; then exit; fi
say "Downloading Node.js $version"
rm -rf "$dir"
if command -v micromamba >/dev/null && quietly micromamba create --yes --prefix "$dir" --override-channels --channel conda-forge nodejs=$version; then exit; fi
rm -rf "$dir"
test/scripts/setup/tools.sh npm libatomic1
package=node-linux-$(node --print process.arch)
npm_tools node "$package@$version"
ln -s "node_modules/$package/bin" "$dir/bin"
