#!/bin/sh
# Tests the packages of dist/ in containers with Debian and systemd. It upgrades the .deb and the RPM from an
# earlier release and removes them. With the .deb, it also reboots, provokes each exit code, and uses HTTPS on other ports.
# Needs Docker, debootstrap and root.
#
#   deploy/package/test.sh COMMIT      COMMIT is the release to upgrade from
. "$(dirname "$0")/lib.sh"
release=${1:?give the commit of the release to upgrade from}

# serves: the service runs the installed program, and has the registry.
serves() {
	eventually 'lookupctl status'
	eventually 'cmp /usr/bin/lookupd /proc/$(systemctl show --value --property MainPID lookupd)/exe'
	eventually '[ "$(lookupctl topics -o name)" = kept ]'
}
# again CODE END: systemd starts the service again after the command END.
again() {
	before=$(inside systemctl show --value --property NRestarts lookupd)
	inside sh -c "$2"
	[ "$1" = 0 ] || eventually "journalctl --unit lookupd | grep -q 'Main process exited, code=exited, status=$1/'"
	eventually "[ \$(systemctl show --value --property NRestarts lookupd) -gt $before ]"
	serves
}
# down CODE SPOIL MEND: the service does not start after the command SPOIL, and is left down.
down() {
	inside systemctl stop lookupd
	inside sh -c "$2"
	if inside systemctl start lookupd 2>/dev/null; then fail "lookupd started after: $2"; fi
	eventually "systemctl show lookupd | grep -qx ActiveState=failed"
	inside systemctl show lookupd | grep -qx "ExecMainStatus=$1" || fail "another exit code than $1 after: $2"
	inside sh -c "$3"
	inside systemctl start lookupd
	serves
}
# refused USER MESSAGE COMMAND...: the command fails for that user, and prints the message.
refused() {
	user=$1 message=$2
	shift 2
	if inside runuser --user "$user" -- "$@" >"$work/log" 2>&1; then fail "$user may run: $*"; fi
	grep -a "$message" "$work/log" || fail "$*: $(cat "$work/log")"
}
# admins: root and the service's user may make an admin call. Another user may only with their token. The service's user
# namespace shows all other users as nobody, so this tries nobody and one more.
admins() {
	for user in root lookupd; do
		inside runuser --user $user -- lookupctl snapshot save - >/dev/null || fail "$user is no admin"
	done
	for user in nobody daemon; do
		refused $user 'requires admin access' lookupctl snapshot save -
		refused $user 'only to root' lookupctl token
	done
	inside sh -c 'lookupctl token | install -m 0600 -o nobody /dev/stdin /tmp/token'
	inside runuser --user nobody -- lookupctl --token-file /tmp/token snapshot save - >/dev/null ||
		fail "the peer refuses its own token"
}

# start: starts the service that a package has just installed, and creates a topic.
start() {
	if inside systemctl is-active lookupd; then fail "the package started lookupd"; fi
	inside systemctl enable --now lookupd
	eventually 'lookupctl topic create kept'
	serves
}
# upgrade COMMAND: the command installs the new version, keeps the settings, and leaves the restart to the operator.
upgrade() {
	inside sh -c 'echo LOOKUPD_LOG_LEVEL=debug >>/etc/default/lookupd'
	before=$(inside systemctl show --property MainPID lookupd)
	inside sh -c "$1" >"$work/log" 2>&1 || fail "$1: $(cat "$work/log")"
	grep ": systemctl restart lookupd" "$work/log" || fail "the package did not ask for a restart: $(cat "$work/log")"
	[ "$before" = "$(inside systemctl show --property MainPID lookupd)" ] || fail "the package restarted lookupd"
	inside systemctl is-enabled --quiet lookupd || fail "the upgrade disabled lookupd"
	inside sed -i -e '${/^LOOKUPD_LOG_LEVEL=debug$/!q1;d}' /etc/default/lookupd || fail "the upgrade replaced the settings"
	inside systemctl restart lookupd
	serves
	upgraded
}
# advises: the package's script has judged the single peer of the service.
advises() {
	inside dpkg --install /packages/new.deb >"$work/log" 2>&1 || fail "$(cat "$work/log")"
	grep "^lookupd: restart the peer: " "$work/log" || fail "the package has not found the peer: $(cat "$work/log")"
}
# backs_up: the backup unit saves the cluster of the service.
backs_up() {
	inside sh -c 'rm -f /var/lib/lookupd-backup/day-*'
	inside systemctl start lookupd-backup || fail "$(inside journalctl --no-pager --lines 5 --unit lookupd-backup)"
	inside sh -c 'lookupctl snapshot inspect /var/lib/lookupd-backup/day-*' | grep "$cluster" || fail "another cluster"
}
# found: root, sudo, the backup unit and the package's script reach the service without any setting.
found() {
	eventually 'lookupctl status'
	inside lookupctl status | grep Healthy
	inside runuser --user admin -- sudo lookupctl status | grep Healthy || fail "sudo lookupctl has not found the peer"
	inside runuser --user admin -- sudo lookupctl snapshot save - >/dev/null || fail "sudo gives no admin access"
	inside lookupctl token >/dev/null
	inside lookupctl check --local
	backs_up
	advises
}

step "make deb gives the .deb of make dist"
mv dist "$work/dist"
status=0
make --silent deb || status=$?
mv dist "$work/deb"
mv "$work/dist" dist
[ $status = 0 ] || fail "make deb failed"
set -- "$work"/deb/*
[ $# = 1 ] || fail "make deb left more than the package: $*"
cmp "$1" dist/lookupd_*_"$arch.deb" || fail "the packages differ"

step "build the packages of $release"
packages "$release"

step "build a Debian with systemd"
(cd test && CGO_ENABLED=0 go build -o "$work/" github.com/nsqio/nsq/apps/nsqlookupd)
# Unlike that of 'lookupctl secrets init', this certificate is not valid for localhost.
certify() { openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 365 "$@" 2>/dev/null; }
certify -subj /CN=CA -keyout "$work/ca.key" -out "$work/ca.pem"
certify -subj /CN=host1 -keyout "$work/http-key.pem" -out "$work/http.pem" -CA "$work/ca.pem" -CAkey "$work/ca.key" \
	-addext subjectAltName=DNS:host1 -addext basicConstraints=CA:FALSE
image "$work"/old.* "$work"/new.* "$work"/*.pem "$work/nsqlookupd"

step "HTTPS on other ports: upgrade a host that has variables for lookupctl"
machine https --hostname host1
inside dpkg --install /packages/old.deb >/dev/null
inside sh -ec 'useradd admin; echo "admin ALL=NOPASSWD: ALL" >/etc/sudoers.d/admin
	cd /packages; echo lookup-0123456789abcdef >lookup.token
	install -D -m 0640 -g lookupd -t /etc/lookupd *.pem lookup.token'
docker exec --interactive "$on" sh -c 'cat >>/etc/default/lookupd' <<END
LOOKUPD_TCP_ADDRESS=:4260
LOOKUPD_HTTP_ADDRESS=:4261
LOOKUPD_HTTP_TLS_CERT=/etc/lookupd/http.pem
LOOKUPD_HTTP_TLS_KEY=/etc/lookupd/http-key.pem
LOOKUPD_LOOKUP_TOKEN_FILE=/etc/lookupd/lookup.token
LOOKUPD_ADDR=host1:4261
LOOKUPD_CA_FILE=/etc/lookupd/ca.pem
LOOKUPD_TOKEN_FILE=/etc/lookupd/lookup.token
END
inside systemctl enable --now lookupd
explicit="lookupctl --address host1:4261 --ca-file /etc/lookupd/ca.pem"
eventually "$explicit topic create kept"
cluster=$(inside $explicit snapshot save /tmp/backup 2>&1 | grep -Eo '[0-9a-f]{32}')
advises
found # The old release still runs.

step "HTTPS on other ports: no variables"
inside sed -Ei '/^LOOKUPD_(ADDR|CA_FILE|TOKEN_FILE)=/d' /etc/default/lookupd
inside systemctl restart lookupd
serves
upgraded
found
refused nobody 'not trusted' lookupctl --address 127.0.0.1:4261 status

step "HTTPS on other ports: one listen address, and the data elsewhere"
inside sh -ec 'systemctl stop lookupd; cp -a /var/lib/lookupd /srv
	mkdir /etc/systemd/system/lookupd.service.d; cd /etc/systemd/system/lookupd.service.d
	printf "[Service]\nReadWritePaths=/srv/lookupd\n" >data.conf
	printf "LOOKUPD_DATA_PATH=/srv/lookupd\nLOOKUPD_HTTP_ADDRESS=$(hostname -i):4361\n" >>/etc/default/lookupd
	systemctl daemon-reload; systemctl start lookupd'
found

step "HTTPS on other ports: beside an nsqlookupd"
inside systemd-run --unit other /packages/nsqlookupd
eventually 'lookupctl topics 2>&1 | grep "response of the nsqlookupd"'
found
inside systemctl stop other

step "HTTPS on other ports: beside a peer that has the default port"
inside systemd-run --unit another lookupd -data-path=/tmp/other -peer-address=127.0.0.1:0 -gossip-address=127.0.0.1:0 \
	-broadcast-address=127.0.0.1
eventually 'lookupctl --address 127.0.0.1:4161 topic create other'
[ "$(inside lookupctl topics -o name)" = other ] || fail "lookupctl has left the default address"
backs_up
inside systemctl stop lookupd
inside sh -c 'dpkg --install /packages/new.deb | grep "^lookupd: cannot tell"' || fail "the package has judged the other peer"
docker rm --force "$on" >/dev/null

step "RPM: install, upgrade and erase"
machine rpm
rpm="rpm --force-debian" # Without this option, Debian's rpm recommends another tool.
inside $rpm --install /packages/old.rpm
start
upgrade "$rpm --upgrade /packages/new.rpm"
[ "$(inside rpm --query --queryformat '%{VERSION}' lookupd)" = "$version" ] || fail "rpm does not list $version alone"
inside $rpm --erase lookupd
if inside systemctl is-active lookupd; then fail "lookupd still runs"; fi
inside sh -c '[ ! -e /usr/bin/lookupd ] && [ -e /var/lib/lookupd/node.json ]' || fail "the program is left, or the data are gone"
docker rm --force "$on" >/dev/null

step ".deb: install and start"
machine deb
inside apt-get install --yes --quiet=2 /packages/old.deb
start

step "reboot"
docker restart "$on" >/dev/null
serves

step "upgrade"
upgrade 'apt install --yes /packages/new.deb'

step "daily backup"
if inside systemctl is-enabled lookupd-backup.timer; then fail "the package enabled the backup"; fi
inside systemctl enable --now lookupd-backup.timer
inside systemctl start lookupd-backup
inside systemctl start lookupd-backup # over the file of last week
inside sh -c 'lookupctl snapshot inspect /var/lib/lookupd-backup/day-*'

step "only root and the user lookupd are admins"
admins

step "they need no token, also if the peer has token files"
inside cp /etc/default/lookupd /tmp/good
for kind in ADMIN LOOKUP WRITE; do
	inside sh -c "echo $kind-0123456789abcdef | install -m 0640 -g lookupd /dev/stdin /etc/$kind.token"
	inside sh -c "echo LOOKUPD_${kind}_TOKEN_FILE=/etc/$kind.token >>/etc/default/lookupd"
done
inside systemctl restart lookupd
serves
admins
refused nobody 'requires a token' lookupctl topics
inside systemctl start lookupd-backup
inside sh -c 'dpkg --install /packages/new.deb | grep "restart the peer: systemctl restart lookupd"'
inside cp /tmp/good /etc/default/lookupd
inside systemctl restart lookupd
serves

step "exit codes after which systemd starts it again"
again 0 'kill -TERM $(systemctl show --value --property MainPID lookupd)'
again 2 'kill -QUIT $(systemctl show --value --property MainPID lookupd)' # ends as after a panic
inside sh -c 'echo LOOKUPD_CONFIG=/etc/lookupd/lookupd.toml >>/etc/default/lookupd'
inside systemctl restart --no-block lookupd
eventually 'journalctl --unit lookupd | grep -q "status=1/"'
eventually '[ "$(systemctl show --value --property NRestarts lookupd)" -gt 6 ]' # systemd gives up after 5 by default
inside sh -c 'install -d /etc/lookupd && touch /etc/lookupd/lookupd.toml'
serves

step "exit codes after which it is left down"
down 3 'mv /var/lib/lookupd/node.json /tmp' 'mv /tmp/node.json /var/lib/lookupd'
down 4 'cp -a /var/lib/lookupd/raft/raft.db /tmp; truncate -s 20000 /var/lib/lookupd/raft/raft.db' 'mv /tmp/raft.db /var/lib/lookupd/raft'
down 78 'cp /etc/default/lookupd /tmp/good; echo LOOKUPD_STOP_TIMEOUT=0 >>/etc/default/lookupd' 'cp /tmp/good /etc/default/lookupd'

step "keep the data elsewhere"
inside systemctl stop lookupd
inside sh -c 'cp -a /var/lib/lookupd /srv; echo LOOKUPD_DATA_PATH=/srv/lookupd >>/etc/default/lookupd'
inside systemctl start --no-block lookupd
eventually 'journalctl --unit lookupd | grep -q "add ReadWritePaths=/srv/lookupd under"'
inside sh -c 'mkdir /etc/systemd/system/lookupd.service.d; printf "[Service]\nReadWritePaths=/srv/lookupd\n" >/etc/systemd/system/lookupd.service.d/data.conf'
inside systemctl daemon-reload
serves
inside systemctl stop lookupd
inside rm -r /srv/lookupd /etc/lookupd /etc/systemd/system/lookupd.service.d /var/lib/lookupd-backup

step "remove, and install again"
inside dpkg --remove lookupd
inside sh -c 'dpkg --install /packages/new.deb | grep ": systemctl enable --now lookupd"'

step "purge"
inside dpkg --purge lookupd
left=$(inside find / -xdev -name '*lookup[dc]*' -not -path '/packages/*' -not -path '/var/lib/lookupd/*' -not -path '/var/lib/systemd/timers/*')
[ "$left" = /var/lib/lookupd ] || fail "these files are left: $left"
if inside systemctl cat lookupd 2>/dev/null; then fail "systemd still knows the service"; fi
echo "== all passed; the data in /var/lib/lookupd stay, on purpose"
