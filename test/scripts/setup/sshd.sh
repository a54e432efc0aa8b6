#!/usr/bin/env bash
# sshd.sh    downloads the packages of sshd into bin/sshd and unpacks them there, for a test image. Their
# installation would start a server for the whole machine.
set -euo pipefail
cd "$(dirname "$0")"
. ./lib.sh
dir=../../../bin/sshd
if [ -x $dir/usr/sbin/sshd ]; then exit; fi
refresh
mkdir -p $dir
cd $dir
apt-get -qq -o Acquire::Retries=3 -o APT::Sandbox::User=root download libwrap0 openssh-server
for package in *.deb; do dpkg-deb -x "$package" .; done
