#!/bin/sh
# Does what docs/install.md, upgrade.md, operations.md, security.md and recovery.md tell operators,
# on three hosts with systemd, and waits only for what they name: upgrade while messages flow,
# replace each host, change to HTTPS, start a peer with an old copy of its data, go on with one host.
# Meanwhile a consumer looks up, and topics are created. Needs the packages of dist/, Docker,
# debootstrap and root.
#
#   deploy/package/hosts.sh COMMIT      COMMIT is the release to upgrade from
. "$(dirname "$0")/lib.sh"
release=${1:?give the commit of the release to upgrade from}

# host N [PACKAGE]: a new host with lookupd installed and started.
host() {
	machine "host$1" --hostname "host$1" --network "$run" --network-alias "host$1" --ip "$net.1$1"
	inside dpkg --install "/packages/${2:-new.deb}" >/dev/null
	inside sh -c 'cd /packages && install -D -m 0640 -g lookupd -t /etc/lookupd ca.pem peer.pem peer-key.pem gossip.key http.pem http-key.pem'
	docker cp --quiet "$work/settings" "$on:/etc/default/lookupd"
	inside systemctl enable --quiet --now lookupd
}
# healthy N: waits until the peer on host N is in a healthy cluster of any size.
healthy() {
	on=$run-host$1
	eventually 'lookupctl status'
}
# safe N: waits until the peer on host N allows the next change. The host's own lookupctl may be an older one.
safe() {
	on=$run-host$1
	"$work/lookupctl" --ca-file "$work/secrets/ca.pem" --address "$net.1$1:4161" status --wait-voters=3 --timeout=2m >/dev/null ||
		fail "the cluster cannot spare a peer"
}
# ask ARGUMENT...: lookupctl, with all the addresses that security.md gives to consumers.
ask() {
	"$work/lookupctl" --yes --ca-file "$work/secrets/ca.pem" --address "$net.11:4161,https://$net.11:4161,$net.12:4161,https://$net.12:4161,$net.13:4161,https://$net.13:4161" "$@"
}
# use: looks up and creates topics, until there is a file "stop".
use() {
	i=0
	while [ ! -e "$work/stop" ]; do
		i=$((i + 1))
		# A host may have the leader. Consumers ask again while another takes over.
		found=$(ask lookup orders -o name 2>&1) || { sleep 3; found=$(ask lookup orders -o name 2>&1) || :; }
		[ "$found" = "$net.20:4150" ] || echo "$(date +%T) $found" >>"$work/missed"
		! ask topic create "made-$i" >/dev/null 2>&1 || echo "made-$i" >>"$work/made"
		sleep 0.2
	done
}
# whole: whatever was acknowledged is there, and no lookup failed.
whole() {
	sort "$work/made" >"$work/sorted" # before the list: others are created meanwhile
	ask topics -o name | sort >"$work/topics"
	lost=$(comm -23 "$work/sorted" "$work/topics")
	[ -z "$lost" ] || fail "these topics were acknowledged, and are lost: $lost"
	[ ! -s "$work/missed" ] || fail "the consumer did not find its nsqd: $(cat "$work/missed")"
	echo "$(wc -l <"$work/made") topics were created since the start, and are there. No lookup failed for 3 s"
}
# nsqd N: starts an nsqd at $net.N, and waits until it is connected to all peers.
nsqd() {
	docker run --detach --name "$run-nsqd$1" --network "$run" --ip "$net.$1" "$run" /packages/nsqd --data-path=/tmp --broadcast-address="$net.$1" \
		--lookupd-tcp-address=host1:4160 --lookupd-tcp-address=host2:4160 --lookupd-tcp-address=host3:4160 >/dev/null
	await sh -c "docker logs $run-nsqd$1 2>&1 | grep -c 'peer info' | grep -x 3"
}
# post N PATH [OPTION...]: a request to the nsqd at $net.N
post() {
	url=http://$net.$1:4151$2
	shift 2
	curl --fail --silent --show-error --output /dev/null --request POST "$@" "$url"
}
# publish N FIRST: publishes 20 messages, numbered from FIRST, to the nsqd at $net.N, and records that it acknowledged them.
publish() {
	messages=$(seq --format "$1-%.0f" "$2" $(($2 + 19)))
	post "$1" '/mpub?topic=events' --data-binary "$messages"
	echo "$messages" >>"$work/acknowledged$1"
}
# consume CHANNEL: starts a consumer that knows only the peers.
consume() {
	docker run --detach --name "$run-$1" --network "$run" "$run" /packages/nsq_tail --topic=events --channel="$1" --consumer-opt=lookupd_poll_interval,1s \
		--lookupd-http-address=host1:4161 --lookupd-http-address=host2:4161 --lookupd-http-address=host3:4161 >/dev/null
}
# received CHANNEL N: the channel's consumer has every message that the nsqd at $net.N acknowledged.
received() {
	sent=$(wc -l <"$work/acknowledged$2") || return
	got=$(docker logs "$run-$1" 2>/dev/null | sort -u | grep -cxFf "$work/acknowledged$2") || :
	echo "channel $1 received $got of the $sent messages that $net.$2 acknowledged"
	[ "$got" = "$sent" ]
}

step "build an image and a network"
packages "$release"
CGO_ENABLED=0 go build -o "$work/" ./cmd/lookupctl
(cd test && CGO_ENABLED=0 go build -o "$work/" github.com/nsqio/nsq/apps/nsqd github.com/nsqio/nsq/apps/nsq_tail)
# Addresses can be chosen only in a subnet that was chosen: take the one that Docker finds free.
docker network create "$run" >/dev/null
subnet=$(docker network inspect --format '{{(index .IPAM.Config 0).Subnet}}' "$run")
docker network rm "$run" >/dev/null
docker network create --subnet "$subnet" "$run" >/dev/null
net=$(echo "$subnet" | cut -d. -f1-3)
"$work/lookupctl" secrets init "$work/secrets" --http "host1,host2,host3,$net.11,$net.12,$net.13" >/dev/null 2>&1
image "$work"/*.deb "$work/nsqd" "$work/nsq_tail" "$work"/secrets/*
cat >"$work/settings" <<END
LOOKUPD_BOOTSTRAP_EXPECT=3
LOOKUPD_JOIN=host1,host2,host3
LOOKUPD_PEER_TLS_CERT=/etc/lookupd/peer.pem
LOOKUPD_PEER_TLS_KEY=/etc/lookupd/peer-key.pem
LOOKUPD_PEER_TLS_ROOT_CA_FILE=/etc/lookupd/ca.pem
LOOKUPD_GOSSIP_KEY_FILE=/etc/lookupd/gossip.key
END

step "install $release on three hosts"
for n in 1 2 3; do host $n old.deb; done
for n in 1 2 3; do safe $n; done
nsqd 20
post 20 '/topic/create?topic=orders'
until ask lookup orders -o name 2>/dev/null | grep -q .; do sleep 0.2; done
use &

step "upgrade all hosts, one after another, while messages flow"
publish 20 1
consume live
await received live 20
# The first nsqd has the topic already, so this channel exists only in the registry.
inside lookupctl channel create events archive >/dev/null
inside lookupctl snapshot save /root/backup >/dev/null
touch "$work/publish"
(
	next=21
	while [ -e "$work/publish" ]; do
		publish 20 $next
		next=$((next + 20))
		sleep 0.1
	done
) &
publisher=$!
for n in 1 2 3; do
	on=$run-host$n
	inside apt install --yes /packages/new.deb >"$work/log" 2>&1 || fail "$(cat "$work/log")"
	inside systemctl restart lookupd
	safe $n
	upgraded
done
# Only lookupd can tell the running consumer of a second nsqd, and that nsqd of the channel "archive".
! curl --fail --silent "http://$net.20:4151/stats" | grep -F '[archive' || fail "the first nsqd has the channel archive"
nsqd 21
for first in $(seq 1 20 1000); do publish 21 "$first"; done
rm "$work/publish"
wait $publisher || fail "the first nsqd did not acknowledge a message"
for n in 20 21; do
	await received live $n
	received live $n
done
consume archive # only now, because a consumer creates its channel
await received archive 21
received archive 21
docker rm --force "$run-live" "$run-archive" "$run-nsqd21" >/dev/null
whole

step "replace all hosts, one after another"
sed -Ei '/PEER_TLS|GOSSIP_KEY/d' "$work/settings" # The old release needed these.
echo LOOKUPD_SECRETS_DIR=/etc/lookupd >>"$work/settings"
for n in 1 2 3; do
	docker rm --force "$run-host$n" >/dev/null
	host $n
	safe $n
done
whole

step "change to HTTPS"
printf 'LOOKUPD_HTTP_TLS_CERT=/etc/lookupd/http.pem\nLOOKUPD_HTTP_TLS_KEY=/etc/lookupd/http-key.pem\n' >>"$work/settings"
for n in 1 2 3; do
	on=$run-host$n
	docker cp --quiet "$work/settings" "$on:/etc/default/lookupd"
	inside systemctl restart lookupd
	safe $n
done
inside sudo lookupctl status --wait-voters=3 --timeout=2m >/dev/null
inside dpkg --install /packages/new.deb | grep "^lookupd: restart one peer at a time" || fail "the package has not found the peer"
whole

step "start a peer with an old copy of its data"
on=$run-host2
inside sh -c 'systemctl stop lookupd && cp -a /var/lib/lookupd /root/old && systemctl start lookupd'
safe 2
sleep 2 # topics are created
inside sh -c 'systemctl stop lookupd && rm -r /var/lib/lookupd/* && cp -a /root/old/. /var/lib/lookupd'
for _ in 1 2 3; do
	inside systemctl start lookupd || :
	eventually 'systemctl show lookupd | grep -qx ActiveState=failed'
	inside systemctl show lookupd | grep -qx ExecMainStatus=3 || fail "another exit code than 3"
done
inside sh -c "journalctl --unit lookupd | grep 'next: .*lookupctl reset' | tail -1"
inside sh -c 'lookupctl --yes reset /var/lib/lookupd && systemctl start lookupd'
safe 2
whole

step "go on with one host of three"
touch "$work/stop"
wait
docker rm --force "$run-host2" "$run-host3" >/dev/null
on=$run-host1
inside sh -c 'systemctl stop lookupd && lookupctl recover plan /var/lib/lookupd && lookupctl --yes recover apply /var/lib/lookupd && systemctl start lookupd'
healthy 1
for n in 2 3; do
	host $n
	healthy $n
done
safe 3
whole
echo "== all passed"
