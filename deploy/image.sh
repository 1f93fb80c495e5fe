#!/bin/sh
# Builds the image from binaries built on this host, so that no registry is
# needed. Wants go and docker. GOARCH=arm64 builds it for that architecture.
#
#   deploy/image.sh [TAG]         lookupd, as TAG (default: lookupd:dev)
#   deploy/image.sh --nsq [TAG]   nsqd, nsqadmin and nsq_tail, as TAG (default: lookupd-nsq:dev)
#   deploy/image.sh --files       only the files of lookupd's image, in bin/image; the Dockerfile runs this
set -eu
cd "$(dirname "$0")/.."
export GOOS=linux CGO_ENABLED=0
umask 022 # The files belong to root, and the image's user must be able to run them.

# begin CONTEXT: an empty build context with the directory for data.
begin() {
	rm -rf "$1"
	mkdir -p "$1/root/usr/local/bin" "$1/data"
	chmod 0700 "$1/data"
}

# link CONTEXT NAME TARGET: NAME at / and in the path leads to TARGET.
link() {
	[ "$2" = "$3" ] || ln -s "/$3" "$1/root/$2"
	ln -s "/$3" "$1/root/usr/local/bin/$2"
}

if [ "${1:-}" = --nsq ]; then
	context=bin/nsq-image tag=${2:-lookupd-nsq:dev} dockerfile=deploy/nsq.Dockerfile
	begin "$context"
	nsq=github.com/nsqio/nsq/apps
	(cd test && go build -trimpath -o "../$context/root/" "$nsq/nsqd" "$nsq/nsqadmin" "$nsq/nsq_tail")
	(cd deploy && go build -trimpath -o "../$context/root/" ./wget)
	link "$context" nsqd nsqd
	link "$context" nsqadmin nsqadmin
	link "$context" nsq_tail nsq_tail
	link "$context" wget wget
else
	context=bin/image tag=${1:-lookupd:dev} dockerfile=bin/image/Dockerfile
	begin "$context"
	go build -trimpath -ldflags='-s -w' -o "$context/root/" ./cmd/lookupd ./cmd/lookupctl
	mkdir -p "$context/root/usr/share/doc/lookupd"
	deploy/copyright.sh >"$context/root/usr/share/doc/lookupd/copyright"
	link "$context" lookupd lookupd
	link "$context" lookupctl lookupctl
	link "$context" nsqlookupd lookupd
	[ "${1:-}" != --files ] || exit 0
	# The classic builder runs every stage, also one that nothing uses. So it gets only the last stage, which then
	# copies its files from the context.
	sed -n '/^FROM scratch/,$p' Dockerfile | sed 's,--from=build /src/bin/image/,,' >"$dockerfile"
fi
# The classic builder pulls nothing for FROM scratch; BuildKit may want a frontend.
DOCKER_BUILDKIT=0 docker build --quiet --platform "linux/$(go env GOARCH)" --file "$dockerfile" --tag "$tag" "$context" >/dev/null
echo "built $tag"
