# shellcheck shell=bash disable=SC2030,SC2031 # the other functions run in the subshell of ssh
# Stand-ins for the programs with which docs/production.md reaches its machines. A machine is the directory $MACHINES/NAME. Its file
# "ports" holds the ports of its node and of its API, and its node listens on loopback only.

# localize rewrites the absolute paths and the API's port in its input for the current machine, and quoted host names to addresses.
localize() {
	local dir port rules="s#/(etc|var/lib|usr/bin)/p2pnode#$HOME&#g; s#:4748\b#:$api_port#g"
	for dir in "$MACHINES"/*; do
		read -r port _ <"$dir/ports"
		rules+="; s#\"${dir##*/}\"#\"127.0.0.1:$port\"#g"
	done
	sed -E "$rules"
}

ssh() (
	export HOME=$MACHINES/$1 PATH=$MACHINES/$1/usr/bin:$PATH
	shift
	cd && read -r node_port api_port <ports || exit
	localize | eval "$(localize <<<"$*")"
)

scp() {
	local path paths=()
	for path; do
		[[ $path != *:* ]] || path=$MACHINES/${path/://}
		paths+=("$path")
	done
	cp "${paths[@]}"
}

# apt-get unpacks the package, and creates the data directory as its postinst script does.
apt-get() { dpkg-deb --extract "$3" . && mkdir -p var/lib/p2pnode; }

systemctl() {
	case $* in
	'enable --now p2pnode') start_service ;;
	'disable --now p2pnode') stop_service ;;
	'restart p2pnode') stop_service && start_service ;;
	*) return 1 ;;
	esac
}

unit() { sed -n "s/^$1=-\?//p" usr/lib/systemd/system/p2pnode.service | localize; }

# start_service runs the unit's command with the unit's environment, and returns when the node is ready.
start_service() {
	local line
	: >output
	# shellcheck disable=SC2046 # these settings are lists of words
	env $(unit Environment) $(grep -v '^#' "$(unit EnvironmentFile)") $(unit ExecStart) \
		--profile local --name "${HOME##*/}" --listen "/ip4/127.0.0.1/tcp/$node_port" >>output 2>>log &
	echo $! >pid
	while read -r line; do
		[[ $line != ready ]] || return 0
	done < <(tail -n +1 -f -s 0.1 --pid "$(<pid)" output 2>&1)
	return 1
}

stop_service() { kill "$(<pid)" && flock var/lib/p2pnode/LOCK true; }

poweroff() { kill -KILL "$(<pid)" && flock var/lib/p2pnode/LOCK true; }

chown() { :; } # the nodes run as the test's user

# prints requires that its input is the text $1.
prints() { diff <(echo "$1") -; }
