#!/bin/sh
# Does what docs/install.md, operations.md, security.md and recovery.md tell operators, on three
# hosts with systemd, and waits only for what they name: replace each host, change to HTTPS, start
# a peer with an old copy of its data, go on with one host. Meanwhile a consumer looks up, and
# topics are created. Needs the packages of dist/, Docker, debootstrap and root.
. "$(dirname "$0")/lib.sh"

# host N: a new host with lookupd installed and started.
host() {
	machine "host$1" --hostname "host$1" --network "$run" --network-alias "host$1" --ip "$net.1$1"
	inside dpkg --install /packages/lookupd.deb >/dev/null
	inside install -d -m 0750 -g lookupd /etc/lookupd
	inside sh -c 'cd /packages && install -m 0640 -g lookupd ca.pem peer.pem peer-key.pem gossip.key http.pem http-key.pem /etc/lookupd'
	docker cp --quiet "$work/settings" "$on:/etc/default/lookupd"
	inside systemctl enable --quiet --now lookupd
}
# healthy N: what the documents wait for.
healthy() {
	on=$run-host$1
	eventually 'LOOKUPD_CA_FILE=/etc/lookupd/ca.pem lookupctl status | grep "^Healthy"'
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

step "build an image and a network"
cp dist/lookupd_*_"$arch".deb "$work/lookupd.deb"
CGO_ENABLED=0 go build -o "$work/" ./cmd/lookupctl
(cd test && CGO_ENABLED=0 go build -o "$work/" github.com/nsqio/nsq/apps/nsqd)
# Addresses can be chosen only in a subnet that was chosen: take the one that Docker finds free.
docker network create "$run" >/dev/null
subnet=$(docker network inspect --format '{{(index .IPAM.Config 0).Subnet}}' "$run")
docker network rm "$run" >/dev/null
docker network create --subnet "$subnet" "$run" >/dev/null
net=$(echo "$subnet" | cut -d. -f1-3)
"$work/lookupctl" secrets init "$work/secrets" --http "host1,host2,host3,$net.11,$net.12,$net.13" >/dev/null 2>&1
image "$work/lookupd.deb" "$work/nsqd" "$work"/secrets/*
cat >"$work/settings" <<END
LOOKUPD_BOOTSTRAP_EXPECT=3
LOOKUPD_JOIN=host1,host2,host3
LOOKUPD_PEER_TLS_CERT=/etc/lookupd/peer.pem
LOOKUPD_PEER_TLS_KEY=/etc/lookupd/peer-key.pem
LOOKUPD_PEER_TLS_ROOT_CA_FILE=/etc/lookupd/ca.pem
LOOKUPD_GOSSIP_KEY_FILE=/etc/lookupd/gossip.key
END

step "install three hosts"
for n in 1 2 3; do host $n; done
for n in 1 2 3; do healthy $n; done
docker run --detach --name "$run-nsqd" --network "$run" --ip "$net.20" "$run" /packages/nsqd --data-path=/tmp --broadcast-address="$net.20" \
	--lookupd-tcp-address=host1:4160 --lookupd-tcp-address=host2:4160 --lookupd-tcp-address=host3:4160 >/dev/null
curl --fail --silent --show-error --retry 20 --retry-connrefused --retry-delay 1 --request POST "http://$net.20:4151/topic/create?topic=orders"
until ask lookup orders -o name 2>/dev/null | grep -q .; do sleep 0.2; done
use &

step "replace all hosts, one after another"
for n in 1 2 3; do
	docker rm --force "$run-host$n" >/dev/null
	host $n
	healthy $n
done
whole

step "change to HTTPS"
printf 'LOOKUPD_HTTP_TLS_CERT=/etc/lookupd/http.pem\nLOOKUPD_HTTP_TLS_KEY=/etc/lookupd/http-key.pem\n' >>"$work/settings"
for n in 1 2 3; do
	on=$run-host$n
	docker cp --quiet "$work/settings" "$on:/etc/default/lookupd"
	inside systemctl restart lookupd
	healthy $n
done
whole

step "start a peer with an old copy of its data"
on=$run-host2
inside sh -c 'systemctl stop lookupd && cp -a /var/lib/lookupd /root/old && systemctl start lookupd'
healthy 2
sleep 2 # topics are created
inside sh -c 'systemctl stop lookupd && rm -r /var/lib/lookupd/* && cp -a /root/old/. /var/lib/lookupd'
for _ in 1 2 3; do
	inside systemctl start lookupd || :
	eventually 'systemctl show lookupd | grep -qx ActiveState=failed'
	inside systemctl show lookupd | grep -qx ExecMainStatus=3 || fail "another exit code than 3"
done
inside sh -c "journalctl --unit lookupd | grep 'next: .*lookupctl reset' | tail -1"
inside sh -c 'lookupctl --yes reset /var/lib/lookupd && systemctl start lookupd'
healthy 2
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
whole
echo "== all passed"
