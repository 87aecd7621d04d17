#!/bin/sh
# Runs after the package is removed. Even a purge keeps the data directory and its user, because the identity key cannot be recreated.
set -e

if [ -d /run/systemd/system ]; then
	systemctl daemon-reload || true
fi
if [ "$1" = purge ] && [ -d /var/lib/p2pnode ]; then
	rmdir /var/lib/p2pnode 2>/dev/null || echo "The node's identity and state were kept in /var/lib/p2pnode."
fi
