#!/bin/sh
# Stops the service before the package is removed, but not before an upgrade. dpkg passes "remove", and rpm the number of versions left.
set -e

case $1 in
remove | 0)
	if [ -d /run/systemd/system ]; then
		systemctl stop p2pnode.service || true
	fi
	if command -v systemctl >/dev/null; then
		systemctl --no-reload disable p2pnode.service || true
	fi
	;;
esac
