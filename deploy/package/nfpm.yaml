# The .deb and the .rpm; deploy/dist.sh sets VERSION and ARCH.
name: lookupd
arch: ${ARCH}
platform: linux
version: ${VERSION}
section: net
priority: optional
maintainer: The lookupd authors <lookupd@users.noreply.github.com>
homepage: https://github.com/lookupd/lookupd
description: |
  Replicated lookup service for NSQ
  Takes nsqlookupd's place without a change to nsqd, nsqadmin or any consumer:
  its peers share one registry through Raft, and keep it on disk.
contents:
  - {dst: /usr/share/lookupd, type: dir}
  - {src: "bin/dist/linux-${ARCH}/lookupd", dst: /usr/bin/lookupd, expand: true, file_info: {mode: 0755}}
  - {src: "bin/dist/linux-${ARCH}/lookupctl", dst: /usr/bin/lookupctl, expand: true, file_info: {mode: 0755}}
  - {src: deploy/systemd/lookupd.service, dst: /usr/lib/systemd/system/lookupd.service, file_info: {mode: 0644}}
  - {src: deploy/systemd/lookupd-backup.service, dst: /usr/lib/systemd/system/lookupd-backup.service, file_info: {mode: 0644}}
  - {src: deploy/systemd/lookupd-backup.timer, dst: /usr/lib/systemd/system/lookupd-backup.timer, file_info: {mode: 0644}}
  - {src: deploy/systemd/lookupd.sysusers, dst: /usr/lib/sysusers.d/lookupd.conf, file_info: {mode: 0644}}
  - {src: deploy/systemd/lookupd.default, dst: /etc/default/lookupd, type: config|noreplace, file_info: {mode: 0644}}
  - {src: dist/work/completions/lookupctl.bash, dst: /usr/share/bash-completion/completions/lookupctl, file_info: {mode: 0644}}
  - {src: dist/work/completions/lookupctl.zsh, dst: /usr/share/zsh/vendor-completions/_lookupctl, packager: deb, file_info: {mode: 0644}}
  - {src: dist/work/completions/lookupctl.zsh, dst: /usr/share/zsh/site-functions/_lookupctl, packager: rpm, file_info: {mode: 0644}}
  - {src: dist/work/completions/lookupctl.fish, dst: /usr/share/fish/vendor_completions.d/lookupctl.fish, file_info: {mode: 0644}}
  - {src: dist/work/man, dst: /usr/share/man/man1, type: tree}
  - {src: dist/work/copyright, dst: /usr/share/doc/lookupd/copyright, file_info: {mode: 0644}}
  - {src: dist/work/changelog.gz, dst: /usr/share/doc/lookupd/changelog.gz, packager: deb, file_info: {mode: 0644}}
  - {src: deploy/package/lintian-overrides, dst: /usr/share/lintian/overrides/lookupd, packager: deb, file_info: {mode: 0644}}
  - {src: dist/work/documents, dst: /usr/share/doc/lookupd, type: tree}
  - {src: dist/work/prometheus, dst: /usr/share/lookupd/prometheus, type: tree}
  - {src: dist/work/grafana, dst: /usr/share/lookupd/grafana, type: tree}
rpm: {buildhost: localhost} # else the same commit gives other bytes on another host
scripts:
  postinstall: deploy/package/postinst
  preremove: deploy/package/prerm
  postremove: deploy/package/postrm
