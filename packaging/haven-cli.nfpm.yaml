# The package of the operator's tool, for hosts and for operators' own machines.
name: haven-cli
arch: ${ARCH}
version: ${VERSION}
version_schema: none
section: admin
maintainer: Haven <haven@example.org>
homepage: https://github.com/haven-ha/haven
license: Apache-2.0
description: |-
  operate a Haven cluster
  The command haven shows and steers a cluster that keeps virtual machines
  running when their host dies.
depends: ["${LIBRADOS}"]
rpm: {buildhost: localhost, group: Applications/System}
contents:
  - {src: "${PROGRAM_DIR}/haven", expand: true, dst: /usr/bin/haven, file_info: {mode: 0755}}
  - {src: build/man/*.1, dst: /usr/share/man/man1/, file_info: {mode: 0644}}
  - {src: build/completion/haven.bash, dst: /usr/share/bash-completion/completions/haven, file_info: {mode: 0644}}
  - {src: build/completion/haven.zsh, dst: /usr/share/zsh/vendor-completions/_haven, packager: deb, file_info: {mode: 0644}}
  - {src: build/completion/haven.zsh, dst: /usr/share/zsh/site-functions/_haven, packager: rpm, file_info: {mode: 0644}}
  - {src: build/completion/haven.fish, dst: /usr/share/fish/vendor_completions.d/haven.fish, file_info: {mode: 0644}}
  - {dst: /usr/share/doc/haven-cli, type: dir, file_info: {mode: 0755}}
  - {dst: /usr/share/doc/haven-cli/docs, type: dir, file_info: {mode: 0755}}
  - {dst: /usr/share/doc/haven-cli/docs/images, type: dir, file_info: {mode: 0755}}
  - {dst: /usr/share/doc/haven-cli/docs/guide, type: dir, file_info: {mode: 0755}}
  - {dst: /usr/share/doc/haven-cli/docs/recipes, type: dir, file_info: {mode: 0755}}
  - {dst: /usr/share/doc/haven-cli/docs/reference, type: dir, file_info: {mode: 0755}}
  - {src: build/doc/README.md, dst: /usr/share/doc/haven-cli/README.md, file_info: {mode: 0644}}
  - {src: build/doc/docs/*.md, dst: /usr/share/doc/haven-cli/docs/, file_info: {mode: 0644}}
  - {src: build/doc/docs/images/*, dst: /usr/share/doc/haven-cli/docs/images/, file_info: {mode: 0644}}
  - {src: build/doc/docs/guide/*.md, dst: /usr/share/doc/haven-cli/docs/guide/, file_info: {mode: 0644}}
  - {src: build/doc/docs/recipes/*.md, dst: /usr/share/doc/haven-cli/docs/recipes/, file_info: {mode: 0644}}
  - {src: build/doc/docs/reference/*.md, dst: /usr/share/doc/haven-cli/docs/reference/, file_info: {mode: 0644}}
  - {dst: /usr/share/doc/haven-cli/licences, type: dir, file_info: {mode: 0755}}
  - {src: build/licences/*, dst: /usr/share/doc/haven-cli/licences/, file_info: {mode: 0644}}
  - {src: LICENSE, dst: /usr/share/doc/haven-cli/copyright, file_info: {mode: 0644}}
scripts:
  preremove: packaging/scripts/cli-prerm
