#!/usr/bin/env bash
# Builds the files of a release from this checkout. See docs/install.md.
set -euo pipefail
umask 022
export LC_ALL=C

usage() {
	cat <<'TEXT'
usage: release.sh [-v VERSION] [-o DIR] [-f FORMATS] [TARGET...]

  -v VERSION   such as 1.2.3 or 1.2.3-rc.1 (default: the commit's tag, or the tree's VERSION+DATE.COMMIT)
  -o DIR       where to write the files (default: .dist in the checkout)
  -f FORMATS   any of tar.gz,deb,rpm,npm (default: all but npm; deb and rpm are for Linux only)
  TARGET       any of linux/amd64 linux/arm64 linux/arm darwin/amd64 darwin/arm64 (default: all)

It needs Go, git and GNU tar, and npm for the JavaScript client.
MAINTAINER sets the packages' contact (default: The p2pnode authors).
TEXT
}

die() {
	echo "release.sh: $*" >&2
	exit 2
}

here=$(CDPATH='' cd -- "$(dirname -- "${BASH_SOURCE[0]}")" && pwd)
root=${here%/cmd/p2pnode/packaging}
known="linux/amd64 linux/arm64 linux/arm darwin/amd64 darwin/arm64"
version='' out=$root/.dist formats=tar.gz,deb,rpm
while getopts v:o:f:h option; do
	case $option in
	v) version=${OPTARG#v} ;;
	o) out=$OPTARG ;;
	f) formats=$OPTARG ;;
	h) usage && exit ;;
	*) usage >&2 && exit 2 ;;
	esac
done
shift $((OPTIND - 1))
targets=${*:-$known}
for target in $targets; do
	[[ " $known " == *" $target "* ]] || die "unknown target '$target': choose from $known"
done
[[ $formats, =~ ^((tar\.gz|deb|rpm|npm),)+$ ]] || die "-f '$formats': expected any of tar.gz,deb,rpm,npm"
[[ $formats != *npm* ]] || command -v npm >/dev/null || die "npm is missing: install Node.js, or leave npm out of -f"
[[ $formats == *tar.gz* || $formats == *npm* || $targets == *linux* ]] || die "there is no $formats for $targets: use -f tar.gz"
if [ -z "$version" ]; then
	git -C "$root" rev-parse HEAD >/dev/null 2>&1 || die "$root is not a git checkout: give the version with -v"
	tree=$(sed -n 's/^var release = "\(.*\)"$/\1/p' "$root/cmd/p2pnode/version.go")
	version=$(git -C "$root" describe --tags --exact-match --match 'v[0-9]*' 2>/dev/null ||
		TZ=UTC git -C "$root" log -1 --date=format-local:%Y%m%d%H%M%S --format="$tree+%cd.%h")
	version=${version#v}
fi
[[ $version =~ ^[0-9]+\.[0-9]+\.[0-9]+([-+][0-9A-Za-z.]+)?$ ]] || die "version '$version': expected a form such as 1.2.3 or 1.2.3-rc.1"
tar=$(command -v gtar || command -v tar)
[[ $formats != *tar.gz* || $("$tar" --version) == *GNU* ]] || die "GNU tar is missing (macOS: brew install gnu-tar)"

mkdir -p -- "$out"
out=$(CDPATH='' cd -- "$out" && pwd)
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$root"
unset GOOS GOARCH
# All files carry the commit's time, so that two builds of one commit are identical.
export SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git log -1 --format=%ct 2>/dev/null || date +%s)}

# go_for TARGET ARG... runs go for a target. ARMv6 code runs on every Raspberry Pi.
go_for() { CGO_ENABLED=0 GOOS=${1%/*} GOARCH=${1#*/} GOARM=6 go "${@:2}"; }

# build TARGET FILE
build() { go_for "$1" build -trimpath -ldflags "-s -w -X main.release=$version" -o "$2" ./cmd/p2pnode; }

# licenses TARGET prints the licences of Go and of the modules that are linked into the program.
licenses() {
	local module dir file
	{
		echo "go $(go env GOROOT)"
		go_for "$1" list -deps -f '{{with .Module}}{{if not .Main}}{{.Path}}@{{.Version}} {{.Dir}}{{end}}{{end}}' ./cmd/p2pnode | sort -u
	} | while read -r module dir; do
		for file in "$dir"/{LICEN[SC]E,[Ll]icen[sc]e,COPYING,COPYRIGHT,NOTICE}*; do
			[ ! -f "$file" ] || { printf '\n==== %s: %s\n\n' "$module" "${file##*/}" && cat "$file"; }
		done
	done
}

# The man pages and completions are the same for all targets. They come from a program that runs on this machine.
host=$(go env GOHOSTOS)/$(go env GOHOSTARCH)
common=$work/common
mkdir -p "$common/man/man1" "$common/completions"
build "$host" "$work/host"
"$work/host" man "$common/man/man1"
gzip -9n "$common"/man/man1/*
for shell in bash zsh fish; do
	"$work/host" completion "$shell" >"$common/completions/p2pnode.$shell"
done
# The manual keeps its paths, so that the links between its pages work.
manual=(README.md LICENSE docs .github/CONTRIBUTING.md gossipstate/{PROTOCOL,SUBSCRIBER,js/README}.md
	gossipstate/wire/pb/gossipstate.proto gossipstate/{,broadcast/,liveness/}testdata/*.json)
find "${manual[@]}" -type f ! -name '.*' ! -name '*_test.go' | while read -r file; do
	mkdir -p "$common/$(dirname "$file")"
	install -m 644 "$file" "$common/$file"
done

files=()
if [[ $formats == *npm* ]]; then
	mkdir "$work/js"
	cp -R gossipstate/js/{.npmrc,LICENSE,README.md,*.json,src} "$work/js"
	(cd "$work/js" && npm ci --ignore-scripts --no-audit --no-fund && npm pkg set version="$version" && npm run prepack &&
		npm pack --ignore-scripts --loglevel error) >&2
	mv "$work"/js/*.tgz "$out/p2pnode-client-$version.tgz"
	files+=("p2pnode-client-$version.tgz")
fi

[[ $formats != npm ]] || targets=
for target in $targets; do
	name=p2pnode_${version}_${target/\//_}
	cp -R "$common" "$work/$name"
	if [ "$target" = "$host" ]; then
		cp "$work/host" "$work/$name/p2pnode"
	else
		build "$target" "$work/$name/p2pnode"
	fi
	licenses "$target" >"$work/$name/THIRD_PARTY_LICENSES"
	echo "$target: the program has $(($(wc -c <"$work/$name/p2pnode"))) bytes" >&2

	if [[ $formats == *tar.gz* ]]; then
		"$tar" -C "$work" --sort=name --owner=0 --group=0 --numeric-owner --mtime="@$SOURCE_DATE_EPOCH" -cf - "$name" |
			gzip -n >"$out/$name.tar.gz"
		files+=("$name.tar.gz")
	fi
	for format in deb rpm; do
		[[ $target == linux/* && $formats == *$format* ]] || continue
		nfpm=${nfpm:-$(go tool -modfile=testnet/tools/go.mod -n nfpm)}
		mkdir -p "$work/$name/packaging"
		install -m 644 "$here"/* "$work/$name/packaging"
		arch=${target#*/}
		[ "$arch" != arm ] || arch=arm7 # nfpm's name for Debian's armhf and Fedora's armv7hl
		(cd "$work/$name" && PACKAGE_ARCH=$arch PACKAGE_VERSION=$version PACKAGE_MAINTAINER=${MAINTAINER:-The p2pnode authors} \
			"$nfpm" package --config packaging/nfpm.yaml --packager "$format" --target "$out/$name.$format" >/dev/null)
		files+=("$name.$format")
	done
done

cd "$out"
if command -v sha256sum >/dev/null; then sha256sum "${files[@]}"; else shasum -a 256 "${files[@]}"; fi >SHA256SUMS
for file in "${files[@]}" SHA256SUMS; do
	echo "$out/$file"
done
