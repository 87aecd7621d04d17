name: release

on:
  push:
    tags: ['v[0-9]*']

permissions:
  contents: write

jobs:
  draft:
    runs-on: ubuntu-latest
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/setup-go@v7
        with:
          go-version: '1.27' # the newest patch release, because the tools can need a later one than go.mod
          check-latest: true
          cache: false
      - uses: actions/setup-node@v7
        with:
          node-version: 26
      - name: Check that the tag names the version of the tree
        run: |
          version=${GITHUB_REF_NAME#v}
          grep -Fx "var release = \"${version%%-*}\"" cmd/p2pnode/version.go
      - name: Build the archives, the packages and their checksums
        run: cmd/p2pnode/packaging/release.sh -v "$GITHUB_REF_NAME" -f tar.gz,deb,rpm,npm
        env:
          MAINTAINER: ${{ vars.MAINTAINER }}
      - name: Attach them to a draft
        run: gh release create "$GITHUB_REF_NAME" .dist/* --draft --verify-tag --title "p2pnode ${GITHUB_REF_NAME#v}" --notes "See docs/upgrading.md."
        env:
          GH_TOKEN: ${{ github.token }}
