#!/bin/sh
# Copies the published files of the page's libraries from node_modules to web/vendor, with their licences and hashes.
set -eu
cd "$(dirname "$0")/web/vendor"
: >LICENSES
for file in preact/dist/preact.mjs htm/dist/htm.module.js d3-force/dist/d3-force.min.js d3-dispatch/dist/d3-dispatch.min.js \
	d3-quadtree/dist/d3-quadtree.min.js d3-timer/dist/d3-timer.min.js; do
	package=../../node_modules/${file%%/*}
	cp "../../node_modules/$file" "$(basename "$file" | sed 's/\.mjs$/.module.js/')"
	printf '== %s %s\n\n%s\n\n' "${file%%/*}" "$(node -p "require('$package/package.json').version")" "$(cat "$package/LICENSE")" >>LICENSES
done
sha256sum -- *.js >SHA256SUMS
