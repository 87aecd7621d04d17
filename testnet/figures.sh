#!/usr/bin/env bash
# Measures the figures of docs/figures.md, in steps of at most 15 minutes. Run it on an otherwise idle Linux machine, as root, in a
# clone with the whole history. It needs Go, iproute2 and nftables, and etcd and etcdctl for the step writes.
# With WITH_RELEASE=1 the steps of load and idle cost also measure the last release, which shows whether a change has made a figure worse.
# The steps curve and conditions then take over 20 minutes.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

all=(world subscribers churn detection loss overload lone curve conditions audience saturated crowded rates feed idle writes bandwidth growth)
programs=${PROGRAMS:-$HOME/.cache/p2pnode-figures} # kept for the next step
release=ac02a19c # 0.9, as in compare/build.go
ours=p2pnode${WITH_RELEASE:+,p2pnode-0.9}
status=0

# compare continues after a failed measurement, which its table reports.
compare() { (cd testnet/compare && "$programs/compare" -programs "$programs" "$@") || status=1; }

# beside_gossipsub MEASURES CONDITION [FLAG]... alternates three rounds of both sides, with a process for each node.
beside_gossipsub() { compare -contenders "$ours,gossipsub" -rounds 3 -measures "$1" -crowd "-processes $2" "${@:3}"; }

world() { go test ./node -run WorldwideSpreading -count 1 -timeout 15m -v -world "$1" || status=1; }

step_world() { world lone,many,large,loss,silent; }
step_subscribers() { world subscribers; }
step_churn() { go test ./node -run WorldwideChurn -count 1 -timeout 15m -v -world-churn 5 -world-nodes 128 || status=1; }
step_detection() { compare -contenders p2pnode,memberlist -measures crash,silent,freeze -faults 3 -freeze 4s; }
step_loss() { compare -contenders p2pnode,memberlist -measures loss; }
step_overload() { compare -contenders p2pnode,memberlist -measures overload; }
step_curve() { beside_gossipsub curve-1,curve-15,curve-100,curve-150 ''; }
step_audience() { beside_gossipsub steady '-subscribers 3' && beside_gossipsub audience ''; }
step_writes() { compare -measures put; }
step_feed() { go test ./node -run '^$' -bench Feed -benchtime 200x -readers 1000 || status=1; }
step_bandwidth() { go test ./gossipstate/replica -run '(Sync|Write)OverASlowLink' -count 1 -v || status=1; }
step_growth() { go test ./testnet/e2e -run '^$' -bench Growth -benchtime 1x -timeout 15m || status=1; }

step_conditions() {
	local flags
	for flags in -quic '-link regions' '-link loss'; do
		beside_gossipsub curve-100 "$flags"
	done
	beside_gossipsub curve-15 '-link relay'
}

step_lone() {
	local flags
	for flags in '' -frozen '-link regions'; do
		beside_gossipsub spread "$flags"
	done
}

# The next two steps keep both cores busy, so more rounds would only describe the machine better.
step_saturated() { beside_gossipsub curve-400,curve-1600,curve-6400 '-subscribers 1' -rounds 1; }

step_crowded() {
	beside_gossipsub curve-100 '-subscribers 100' -rounds 1
	beside_gossipsub curve-15 '' -rounds 1 -nodes 128
}

step_rates() {
	compare -contenders "$ours,gossipsub" -measures throughput,sequential
	compare -contenders "$ours" -measures burst
	compare -contenders "$ours,serf" -measures form
}

step_idle() {
	local flags=(-measures idle -nodes 32 -idle-settle 80s -idle 45s)
	if [ -n "${WITH_RELEASE-}" ]; then
		rm -rf "$programs/release" && mkdir "$programs/release"
		git archive "$release" | tar -x -C "$programs/release"
		go -C "$programs/release" build -o "$programs/p2pnode-0.9" ./cmd/p2pnode
		# Both releases run at the same time, because the CPU time of an idle node varies with the state of the machine.
		compare "${flags[@]}" -contenders p2pnode -p2pnode "$programs/p2pnode-0.9" | sed 's/^p2pnode /p2pnode-0.9 /' &
	fi
	compare "${flags[@]}" -contenders p2pnode,memberlist
	wait
}

[ $# -gt 0 ] || set -- "${all[@]}"
for name; do
	if ! declare -F "step_$name" >/dev/null; then
		echo "usage: testnet/figures.sh [STEP]...; the steps are ${all[*]}" >&2
		exit 2
	fi
done

export CGO_ENABLED=0
go -C testnet/compare build -o "$programs/compare" .
for name; do
	began=$SECONDS
	echo "== $name"
	"step_$name"
	echo "== $name: $((SECONDS - began)) s"
done
[ "$status" = 0 ]
