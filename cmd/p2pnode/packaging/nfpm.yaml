# The deb and the rpm. release.sh runs nfpm in a directory that holds the contents of an archive, and this directory as packaging/.
name: p2pnode
arch: ${PACKAGE_ARCH}
version: ${PACKAGE_VERSION}
section: net
priority: optional
maintainer: ${PACKAGE_MAINTAINER}
license: MIT OR Apache-2.0
description: |-
  peer-to-peer node with signed, replicated state
  p2pnode replicates signed key-value state between machines over libp2p, with
  no server. Nodes also detect each other's failures and share out work.

contents:
  - { src: p2pnode, dst: /usr/bin/p2pnode }
  - { src: packaging/p2pnode.service, dst: /usr/lib/systemd/system/p2pnode.service }
  - { dst: /etc/p2pnode, type: dir }
  - { src: packaging/config.toml, dst: /etc/p2pnode/config.toml, type: config|noreplace }
  - { src: packaging/environment, dst: /etc/p2pnode/environment, type: config|noreplace, file_info: { mode: 0600 } }
  - { src: man/man1/*, dst: /usr/share/man/man1/ }
  - { src: completions/p2pnode.bash, dst: /usr/share/bash-completion/completions/p2pnode }
  - { src: completions/p2pnode.fish, dst: /usr/share/fish/vendor_completions.d/p2pnode.fish }
  - { src: completions/p2pnode.zsh, dst: /usr/share/zsh/vendor-completions/_p2pnode, packager: deb }
  - { src: completions/p2pnode.zsh, dst: /usr/share/zsh/site-functions/_p2pnode, packager: rpm }
  - { dst: /usr/share/doc/p2pnode, type: dir }
  - { src: README.md, dst: /usr/share/doc/p2pnode/README.md }
  - { src: docs, dst: /usr/share/doc/p2pnode/docs, type: tree }
  - { src: .github, dst: /usr/share/doc/p2pnode/.github, type: tree }
  - { src: gossipstate, dst: /usr/share/doc/p2pnode/gossipstate, type: tree }
  - { src: LICENSE, dst: /usr/share/doc/p2pnode/LICENSE }
  - { src: LICENSE, dst: /usr/share/doc/p2pnode/copyright }
  - { src: THIRD_PARTY_LICENSES, dst: /usr/share/doc/p2pnode/THIRD_PARTY_LICENSES }

scripts:
  postinstall: packaging/postinstall.sh
  preremove: packaging/preremove.sh
  postremove: packaging/postremove.sh

rpm:
  buildhost: localhost # so that builds are reproducible

overrides: # for useradd
  deb:
    depends: [passwd]
  rpm:
    depends: [/usr/sbin/useradd]
