# What the tests on Debian with systemd share. They need Docker, debootstrap and root.
set -eu
cd "$(dirname "$0")/../.."
step() { echo "== $*"; }
fail() { echo "FAILED: $*" && exit 1; }
# missing WHAT: skips the test. With LOOKUPD_FAULTS=require, which CI sets, it fails instead.
missing() {
	[ "${LOOKUPD_FAULTS:-}" != require ] || fail "$0 needs $1"
	echo "SKIPPED $0, NOT TESTED: needs $1"
	exit 0
}
for need in docker debootstrap git curl openssl; do
	command -v $need >/dev/null || missing $need
done
[ "$(id -u)" = 0 ] || missing root
docker info >/dev/null || missing "a running Docker Engine"

work=$(mktemp -d)
cache=bin/package-test # the release's packages and Debian, which take minutes to build; make clean removes them
mkdir -p $cache
run=lookupd-package-test-$$ # begins the names of all that this run makes in Docker
arch=$(go env GOARCH)
cleanup() {
	[ $? = 0 ] || for on in $(docker ps --quiet --filter "name=$run-"); do
		inside sh -c 'hostname; journalctl --no-pager --lines 30 --unit lookupd' 2>/dev/null || :
	done
	docker ps --all --quiet --filter "name=$run-" | xargs --no-run-if-empty docker rm --force >/dev/null || :
	docker network rm "$run" >/dev/null 2>&1 || :
	docker rmi "$run" >/dev/null 2>&1 || :
	rm -rf "$work"
}
trap cleanup EXIT
trap 'exit 1' INT TERM

# packages COMMIT: the packages of that release as $work/old.deb and old.rpm, and those of dist/ as new.deb and new.rpm
packages() {
	commit=$(git rev-parse --verify "$1^{commit}")
	if [ ! -e "$cache/$commit/SHA256SUMS" ]; then
		git clone --quiet --no-checkout . "$work/release"
		git -C "$work/release" checkout --quiet --detach "$commit"
		"$work/release/deploy/dist.sh" >/dev/null
		mv "$work/release/dist" "$cache/$commit"
	fi
	for format in deb rpm; do
		case $format-$arch in rpm-amd64) name=x86_64 ;; rpm-arm64) name=aarch64 ;; *) name=$arch ;; esac
		cp "$cache/$commit"/lookupd*"$name.$format" "$work/old.$format"
		cp dist/lookupd*"$name.$format" "$work/new.$format"
	done
	version=$(dpkg-deb --field "$work/new.deb" Version)
}
# image FILE...: Debian with systemd, rpm and sudo, with these files in /packages
image() {
	include=systemd-sysv,rpm,sudo
	if [ ! -e "$cache/$include.tar" ]; then
		debootstrap --variant=minbase --include=$include bookworm "$work/debian" >"$work/log" || { cat "$work/log"; exit 1; }
		tar -C "$work/debian" -cf "$cache/partial.tar" .
		mv "$cache/partial.tar" "$cache/$include.tar"
	fi
	mkdir "$work/packages"
	cp "$@" "$work/packages"
	cp "$cache/$include.tar" "$work/debian.tar"
	tar -C "$work" -rf "$work/debian.tar" packages
	docker import "$work/debian.tar" "$run" >/dev/null
}
# machine NAME [OPTION...]: a machine that runs the image
machine() {
	on=$run-$1
	shift
	# For the service, systemd mounts file systems and makes a user namespace, which Docker's
	# defaults forbid.
	docker run --detach --name "$on" --stop-signal SIGRTMIN+3 --tmpfs /run --tmpfs /run/lock --cgroupns private \
		--cap-add SYS_ADMIN --cap-add SYS_PTRACE --security-opt seccomp=unconfined --security-opt apparmor=unconfined "$@" "$run" /sbin/init >/dev/null
	eventually 'systemctl is-system-running | grep -E "running|degraded"'
}
# inside COMMAND...: on the machine $on
inside() { docker exec "$on" "$@"; }
# await COMMAND...: until it succeeds, for a minute
await() {
	for _ in $(seq 60); do
		! "$@" >/dev/null 2>&1 || return 0
		sleep 1
	done
	"$@" || fail "$*"
}
# eventually COMMAND: until it succeeds on the machine $on
eventually() { await inside sh -c "$1"; }
# upgraded: the service on the machine $on runs the installed program, which has the version of dist/.
upgraded() {
	inside sh -c '/proc/$(systemctl show --value --property MainPID lookupd)/exe -version' |
		grep -E "^lookupd v$version([+ ]|\$)" || fail "the service does not run $version"
}
