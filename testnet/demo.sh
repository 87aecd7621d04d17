#!/bin/sh
# End-to-end demo: starts a testnet of five nodes, sets a key on one and reads it on another, and has all of them search
# for the nonce of Bitcoin's first block. It leaves no process behind.
set -eu
testnet=$(CDPATH='' cd -- "$(dirname -- "$0")" && pwd)/testnet.sh
header=0100000000000000000000000000000000000000000000000000000000000000000000003ba3edfd7a7b12b27ac72c3e67768f617fc81bc3888a51323a9fb8aa4b1e5e4a29ab5f49ffff001d

on() { # runs p2pnode against one node, and shows the command
	node=$1
	shift
	echo "\$ p2pnode --node demo/$node $*" >&2
	"$testnet" exec --name demo "$node" p2pnode "$@"
}

die() {
	echo "demo: $*" >&2
	exit 1
}

if "$testnet" status --name demo >/dev/null 2>&1; then # the demo would erase it at its end
	die "there is already a testnet named demo; erase it with '$testnet down --name demo'"
fi
"$testnet" up 5 --name demo
trap '"$testnet" down --name demo' EXIT
trap 'exit 129' HUP # some shells run the EXIT trap only on an explicit exit, not on a signal
trap 'exit 130' INT
trap 'exit 143' TERM

on n1 state set hello world --wait all
value=$(on n5 state get hello)
echo "$value"
[ "$value" = world ] || die "n5 returned '$value', expected 'world'"

result=$(on n1 work submit --algo sha256d --payload "$header" --range 2080000000:2090000000 --wait --json | tail -n 1)
echo "$result"
case $result in
*'"nonce":"2083236893"'*000000000019d6689c085ae165831e934ff763ae46a2a6c172b3f1b60a8ce26f*) ;;
*) die "the job did not find the expected nonce 2083236893" ;;
esac

trap - EXIT
"$testnet" down --name demo
if command -v pgrep >/dev/null && left=$(pgrep -f 'run --home .* --network testnet-demo '); then
	die "processes left behind: $left"
fi
