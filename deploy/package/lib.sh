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
for need in docker debootstrap git curl; do
	command -v $need >/dev/null || missing $need
done
[ "$(id -u)" = 0 ] || missing root
docker info >/dev/null || missing "a running Docker Engine"

work=$(mktemp -d)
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

# image FILE...: Debian with systemd and rpm, with these files in /packages
image() {
	debootstrap --variant=minbase --include=systemd-sysv,rpm bookworm "$work/debian" >"$work/log" || { cat "$work/log"; exit 1; }
	mkdir "$work/debian/packages"
	cp "$@" "$work/debian/packages"
	tar -C "$work/debian" -c . | docker import - "$run" >/dev/null
	rm -r "$work/debian"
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
# eventually COMMAND: until it succeeds on the machine $on, for a minute
eventually() {
	for _ in $(seq 60); do
		! inside sh -c "$1" >/dev/null 2>&1 || return 0
		sleep 1
	done
	fail "$1"
}
