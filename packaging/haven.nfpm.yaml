# The package of a host: agent and helper. "make package" builds it.
name: haven
arch: ${ARCH}
version: ${VERSION}
version_schema: none
section: admin
maintainer: Haven <haven@example.org>
homepage: https://github.com/haven-ha/haven
license: Apache-2.0
description: |-
  high availability for virtual machines on KVM: agent and helper
  The agent runs on every host of a cluster. When a host dies, its virtual
  machines are started on others, each once.
suggests: [fence-agents, ceph-common]
scripts:
  postinstall: packaging/scripts/postinst
  preremove: packaging/scripts/prerm
  postremove: packaging/scripts/postrm
depends: [haven-cli, "${LIBRADOS}"] # haven init and haven join set the host up
rpm: {buildhost: localhost, group: System Environment/Daemons}
contents:
  - {src: "${PROGRAM_DIR}/havend", expand: true, dst: /usr/sbin/havend, file_info: {mode: 0755}}
  - {src: "${PROGRAM_DIR}/haven-helper", expand: true, dst: /usr/sbin/haven-helper, file_info: {mode: 0755}}
  - {src: packaging/haven-kdump-send, dst: /usr/sbin/haven-kdump-send, file_info: {mode: 0755}}
  # These two are not marked as configuration files, so that they go with the package.
  - {src: packaging/libvirt-hook, dst: /etc/libvirt/hooks/qemu.d/haven, file_info: {mode: 0755}}
  - {src: packaging/needrestart.conf, dst: /etc/needrestart/conf.d/haven.conf, file_info: {mode: 0644}}
  - {src: packaging/havend.service, dst: /usr/lib/systemd/system/havend.service, file_info: {mode: 0644}}
  - {src: packaging/haven-helper.service, dst: /usr/lib/systemd/system/haven-helper.service, file_info: {mode: 0644}}
  - {src: packaging/haven-gate.service, dst: /usr/lib/systemd/system/haven-gate.service, file_info: {mode: 0644}}
  - {src: packaging/haven-unfence.service, dst: /usr/lib/systemd/system/haven-unfence.service, file_info: {mode: 0644}}
  - {src: packaging/haven-watchdog-driver@.service, dst: /usr/lib/systemd/system/haven-watchdog-driver@.service, file_info: {mode: 0644}}
  - {src: packaging/haven-watchdog.service, dst: /usr/lib/systemd/system/haven-watchdog.service, file_info: {mode: 0644}}
  - {src: packaging/haven-watchdog.socket, dst: /usr/lib/systemd/system/haven-watchdog.socket, file_info: {mode: 0644}}
  - {src: packaging/85-haven.preset, dst: /usr/lib/systemd/system-preset/85-haven.preset, file_info: {mode: 0644}}
  # The gate is on wherever the agent is installed, and nobody can forget it. It does
  # nothing until the agent has taken over the start of a VM.
  - {src: ../haven-gate.service, dst: /usr/lib/systemd/system/multi-user.target.wants/haven-gate.service, type: symlink}
  - {dst: /etc/haven, type: dir, file_info: {mode: 0755}}
  - {dst: /usr/share/haven, type: dir, file_info: {mode: 0755}}
  - {dst: /usr/share/haven/prometheus, type: dir, file_info: {mode: 0755}}
  - {dst: /usr/share/haven/grafana, type: dir, file_info: {mode: 0755}}
  - {src: packaging/haven.yaml, dst: /usr/share/haven/haven.yaml, file_info: {mode: 0644}}
  - {src: packaging/haven-policy.rng, dst: /usr/share/haven/haven-policy.rng, file_info: {mode: 0644}}
  - {src: packaging/HAVEN-MIB.txt, dst: /usr/share/snmp/mibs/HAVEN-MIB.txt, file_info: {mode: 0644}}
  # Alert rules and a dashboard, for those who run Prometheus and Grafana.
  - {src: packaging/prometheus/haven.rules.yml, dst: /usr/share/haven/prometheus/haven.rules.yml, file_info: {mode: 0644}}
  - {src: packaging/grafana/haven.json, dst: /usr/share/haven/grafana/haven.json, file_info: {mode: 0644}}
  - {src: build/man/*.8, dst: /usr/share/man/man8/, file_info: {mode: 0644}}
  - {src: build/man/*.5, dst: /usr/share/man/man5/, file_info: {mode: 0644}}
  - {dst: /usr/share/doc/haven, type: dir, file_info: {mode: 0755}}
  # The manual is in haven-cli.
  - {src: ../haven-cli/README.md, dst: /usr/share/doc/haven/README.md, type: symlink}
  - {src: ../haven-cli/docs, dst: /usr/share/doc/haven/docs, type: symlink}
  - {dst: /usr/share/doc/haven/licences, type: dir, file_info: {mode: 0755}}
  - {src: build/licences/*, dst: /usr/share/doc/haven/licences/, file_info: {mode: 0644}}
  - {src: LICENSE, dst: /usr/share/doc/haven/copyright, file_info: {mode: 0644}}
