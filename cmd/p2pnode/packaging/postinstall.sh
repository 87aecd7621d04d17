#!/bin/sh
# Runs after an installation or an upgrade, of the deb and of the rpm. It does not start a new service, because the default network is
# open: the operator should see the configuration first.
set -e

getent group p2pnode >/dev/null || groupadd --system p2pnode
getent passwd p2pnode >/dev/null ||
	useradd --system --gid p2pnode --home-dir /var/lib/p2pnode --no-create-home --shell /usr/sbin/nologin p2pnode
[ -d /var/lib/p2pnode ] || install -d -o p2pnode -g p2pnode -m 0700 /var/lib/p2pnode

if [ -d /run/systemd/system ]; then
	systemctl daemon-reload || true
	if command -v deb-systemd-invoke >/dev/null; then # honours policy-rc.d
		deb-systemd-invoke try-restart p2pnode.service >/dev/null || true
	else
		systemctl try-restart p2pnode.service || true
	fi
fi

case "$1:${2-}" in
configure: | 1:)
	chgrp p2pnode /etc/p2pnode/config.toml && chmod 0640 /etc/p2pnode/config.toml # it may come to hold passwords
	echo "Review /etc/p2pnode/config.toml. To join a private network, put its invite into /etc/p2pnode/environment."
	echo "Then start the node: sudo systemctl enable --now p2pnode"
	;;
esac
