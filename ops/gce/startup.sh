#!/bin/bash
# The start-up script of the instances of a cluster. It runs at each boot, as root. It
# installs the packages of ECS from the cluster's bucket, once, and then has this machine
# join the cluster. `journalctl -t google_metadata_script_runner` and the instance's serial
# port have its messages.
#
# GCE_METADATA_HOST and ECS_GOOGLE_ENDPOINT replace the metadata server and the Google APIs.
set -euo pipefail
export DEBIAN_FRONTEND=noninteractive
metadata=http://${GCE_METADATA_HOST:-metadata.google.internal}/computeMetadata/v1/instance
storage=${ECS_GOOGLE_ENDPOINT:-https://storage.googleapis.com}/storage/v1
installed=/var/lib/ecs/installed-packages # what this script has installed

say() { echo "ecs: $*" >&2; }

# again WHAT COMMAND...: repeats a command until it succeeds. A new account's permissions
# take up to some minutes to be effective, and a package mirror may be unreachable.
again() {
	local what=$1 tries=0
	shift
	until "$@"; do
		if [ $((tries++ % 12)) = 0 ]; then say "can't $what yet; trying again every 5 seconds"; fi
		sleep 5
	done
}

from_metadata() { curl --silent --show-error --fail --max-time 10 --header 'Metadata-Flavor: Google' "$metadata/$1"; }

# download OBJECT FILE: the token is not an argument, because all users see those.
download() {
	from_metadata service-accounts/default/token |
		sed -n 's/.*"access_token" *: *"\([^"]*\)".*/Authorization: Bearer \1/p' |
		curl --silent --show-error --fail --location --header @- --output "$2" "$storage/b/$bucket/o/${1//\//%2F}?alt=media"
}

apt() { apt-get --quiet --yes -o DPkg::Lock::Timeout=600 "$@"; }

# install PACKAGE...: also after a boot that ended in the middle of it. The agent recommends crun, and
# an image may have turned recommendations off.
install() { dpkg --configure -a && apt update && apt install --install-recommends "$@"; }

if ! command -v curl >/dev/null; then again "install curl" install curl ca-certificates; fi

# Docker Hub limits the pulls of each address, which machines behind Cloud NAT share. Those from Google's
# mirror do not count. An image that brings its own Docker Engine or settings for it keeps them.
if ! command -v dockerd >/dev/null && [ ! -s /etc/docker/daemon.json ]; then
	mkdir -p /etc/docker
	echo '{"registry-mirrors": ["https://mirror.gcr.io"]}' >/etc/docker/daemon.json
fi

packages=$(again "read the metadata" from_metadata attributes/ecs-packages)
role=$(again "read the metadata" from_metadata attributes/ecs-role)
bucket=${packages%%/*}

if [ "$(cat "$installed" 2>/dev/null)" != "$packages" ]; then
	names=(ecsctl ecs-agent)
	if [ "$role" = control ]; then names+=(ecs-control); fi
	folder=$(mktemp -d)
	chmod 755 "$folder" # apt reads the packages as another user
	files=()
	for name in "${names[@]}"; do
		file=$folder/$name.deb
		say "downloading $name from gs://$packages"
		again "download $name" download "${packages#*/}/${name}_$(dpkg --print-architecture).deb" "$file"
		files+=("$file")
	done
	say "installing ${names[*]}"
	again "install the packages" install "${files[@]}"
	rm -r "$folder"
	mkdir -p "${installed%/*}"
	echo "$packages" >"$installed"
fi

say "joining the cluster as $role"
until ecsctl dep join; do
	say "this machine has not joined yet; trying again in 10 seconds"
	sleep 10
done
say "this machine is ready"
