#!/usr/bin/env bash
# Installs Vite into bin/tools/vite, for test/system/ports. Version 6 is the last one that runs on
# Node.js 18, which Debian 12 and Ubuntu 24.04 have.
set -euo pipefail
cd "$(dirname "$0")/../../.."
. test/scripts/setup/lib.sh

npm_tools vite vite@6.4.6
