#!/usr/bin/env bash
# Measures joining by invite on loopback: the time until a new node reads its first key, and until COUNT nodes that start at once with
# one token are live members.
# Usage: testnet/invites.sh P2PNODE [COUNT]
set -euo pipefail
program=${1:?usage: $0 P2PNODE [COUNT]} count=${2:-50} dir=$(mktemp -d)
trap 'jobs -pr | xargs kill 2>/dev/null || true; wait; rm -rf "$dir"' EXIT
TIMEFORMAT='%2R s'

on() { "$program" --home "$dir/$1" --quiet "${@:2}"; }
start() {
	"$program" --home "$dir/$1" run --profile local --name "$1" "${@:2}" >"$dir/$1.log" 2>&1 &
}

start authority --private
on authority wait ready
on authority state set color teal >/dev/null
on authority access invite --uses $((count + 3)) >"$dir/token"

for name in a b c; do
	printf 'first key on node %s: ' "$name"
	time {
		start "$name" --invite "@$dir/token"
		on "$name" wait ready
		[ "$(on "$name" state get color)" = teal ]
	}
done

printf '%d more members: ' "$count"
time {
	for i in $(seq "$count"); do start "n$i" --invite "@$dir/token"; done
	on authority wait "members=$((count + 4))" --timeout 2m
}
