#!/usr/bin/env bash
# Runs the documented Compose commands in a clone of HEAD, and compares the image that they build with that of
# 'make image'. It needs Go and Docker with Compose 2, and pulls the Dockerfile's base image unless it is present.
set -euo pipefail
cd "$(dirname "$0")/.."
step() { echo "== $*"; }
fail() { echo "FAILED: $*" && exit 1; }

work=$(mktemp -d)
run=lookupd-image-test-$$
export COMPOSE_PROJECT_NAME=$run LOOKUPD_IMAGE=$run:source
export PORT_{A,B,C}_{TCP,HTTP,HOST}=0 # Docker chooses free ports.
git clone --quiet . "$work/clone"
cd "$work/clone"
cleanup() {
	[ $? = 0 ] || docker compose logs --tail 30 || :
	docker compose down --volumes || :
	docker rmi "$run:source" "$run:host" || :
	rm -rf "$work"
}
trap cleanup EXIT
trap 'exit 1' INT TERM

# documented PAGE TEXT: runs the page's blocks of commands that contain TEXT, with $work in place of the home directory.
documented() {
	commands=$(awk -v text="$2" '
		/^```sh$/ { inside = 1; block = ""; next }
		/^```$/ { if (inside && index(block, text)) printf "%s", block; inside = 0 }
		inside { block = block $0 "\n" }' "$1")
	[ -n "$commands" ] || fail "$1 has no commands with '$2'"
	timeout 30m bash -exc "${commands//\~/$work}" </dev/null
}
lookupctl() { docker compose exec -T lookupd-a lookupctl "$@"; }
# describe IMAGE: prints the image's settings, and the mode, owner and name of each file.
describe() {
	docker image inspect --format '{{json .Config}}' "$1" |
		jq '{User, Env, Entrypoint, Cmd, ExposedPorts, Volumes, Healthcheck}'
	container=$(docker create "$1")
	docker export "$container" | tar --list --verbose --numeric-owner | awk '{ $3 = $4 = $5 = ""; print }'
	docker rm --volumes "$container" >/dev/null
}

step "the README's commands start three peers"
documented README.md 'docker compose'

step "the version has the commit, and is not dirty"
version=$(docker compose exec -T lookupd-a lookupd -version)
[[ $version == *"+$(git rev-parse HEAD | cut -c1-7) "* ]] || fail "$version"

step "a backup on the host brings back a deleted topic"
lookupctl channel create orders billing
documented docs/install-other.md 'snapshot save'
lookupctl --yes topic delete orders
documented docs/install-other.md 'snapshot restore'
[[ $(lookupctl lookup orders) == *billing* ]] || fail "the channel is not back"

step "the certificate can be renewed"
documented docs/install-other.md 'secrets renew'

step "make image gives the same files and settings"
deploy/image.sh "$run:host"
describe "$run:source" >"$work/source"
describe "$run:host" | diff "$work/source" - || fail "the images differ"
cat "$work/source"
