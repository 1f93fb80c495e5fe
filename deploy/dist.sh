#!/bin/sh
# Builds what a release publishes, in dist/: .deb, .rpm and tar.gz for linux/amd64 and
# arm64, a tar.gz for darwin/arm64 to try it out, an SBOM for each program, and
# SHA256SUMS. Needs go, git, tar, gzip and sha256sum. The same commit and the same Go
# give the same bytes. Each run replaces all of dist/.
#
#   deploy/dist.sh         everything
#   deploy/dist.sh --deb   only the .deb for this machine's architecture
set -eu
case $* in "" | --deb) ;; *) echo "usage: $0 [--deb]" >&2 && exit 2 ;; esac
cd "$(dirname "$0")/.."
NFPM=github.com/goreleaser/nfpm/v2/cmd/nfpm@v2.49.1
SBOM=github.com/CycloneDX/cyclonedx-gomod/cmd/cyclonedx-gomod@v1.10.0

rm -rf dist
mkdir -p dist/work/man dist/work/completions
SOURCE_DATE_EPOCH=$(git log -1 --format=%ct)
export SOURCE_DATE_EPOCH

# build OS ARCH: builds the programs into bin/dist/OS-ARCH. They stay there, so that Go links them again only after a
# change. Stack traces do not need what -s -w leaves out.
build() {
	GOOS=$1 GOARCH=$2 CGO_ENABLED=0 go build -trimpath -ldflags='-s -w' -o "bin/dist/$1-$2/" ./cmd/lookupd ./cmd/lookupctl
}

# package FORMAT ARCH: packs the programs for Linux. Most of nfpm is never used here, so it is compiled without
# optimization.
package() {
	ARCH=$2 go run -gcflags='github.com/...=-N -l -dwarf=false' $NFPM package \
		--config deploy/package/nfpm.yaml --packager "$1" --target dist/
}

host_os=$(go env GOHOSTOS)
host_arch=$(go env GOHOSTARCH)
host=bin/dist/$host_os-$host_arch
build "$host_os" "$host_arch"
VERSION=$("$host/lookupd" -version | sed 's/^lookupd v\([^ +]*\).*/\1/') # without the commit
export VERSION
for shell in bash zsh fish; do
	"$host/lookupctl" completion $shell >dist/work/completions/lookupctl.$shell
done
"$host/lookupctl" man dist/work/man
deploy/manual.sh "$host/lookupd" >dist/work/man/lookupd.1
gzip -n9 dist/work/man/*
deploy/copyright.sh >dist/work/copyright
cat >dist/work/changelog <<CHANGELOG
lookupd ($VERSION) stable; urgency=medium

  * /usr/share/doc/lookupd/CHANGELOG.md has the changes.

 -- The lookupd authors <lookupd@users.noreply.github.com>  $(LC_ALL=C date -uRd "@$SOURCE_DATE_EPOCH")
CHANGELOG
gzip -n9 dist/work/changelog
deploy/documents.sh dist/work/documents
cp -r deploy/prometheus deploy/grafana dist/work
# nfpm keeps the modes and times of the files in a tree, which must not depend on who builds it, or when.
chmod -R u=rwX,go=rX dist/work
find dist/work -exec touch -d "@$SOURCE_DATE_EPOCH" {} +

if [ "${1:-}" = --deb ]; then
	build linux "$host_arch"
	package deb "$host_arch"
	rm -rf dist/work
	exit
fi

# archive OS ARCH [FOLDER ...]: a tar.gz of the programs, their documents and the folders.
archive() {
	name=lookupd-$VERSION-$1-$2
	tree=dist/work/$name
	mkdir -p "$tree/bin"
	build "$1" "$2"
	cp "bin/dist/$1-$2/lookupd" "bin/dist/$1-$2/lookupctl" "$tree/bin"
	shift 2
	cp -r dist/work/completions dist/work/man dist/work/copyright dist/work/documents/* "$@" "$tree"
	chmod -R u=rwX,go=rX "$tree"
	tar -C dist/work --sort=name --mtime="@$SOURCE_DATE_EPOCH" --owner=0 --group=0 --numeric-owner -cf - "$name" |
		gzip -n9 >"dist/$name.tar.gz"
}

archive darwin arm64
for arch in amd64 arm64; do
	archive linux "$arch" deploy/systemd deploy/prometheus deploy/grafana deploy/kubernetes deploy/helm
	package deb "$arch"
	package rpm "$arch"
done
for program in lookupd lookupctl; do
	go run -trimpath $SBOM bin -json -std -noserial -notimestamp -version "v$VERSION" -output "dist/$program-$VERSION.cdx.json" \
		"dist/work/lookupd-$VERSION-linux-amd64/bin/$program"
done
rm -rf dist/work
cd dist
sha256sum -- * >SHA256SUMS
cat SHA256SUMS
