# A p2pnode image: the static binary and a volume for its data. Build it from the root of the repository:
#
#	CGO_ENABLED=0 go build -o docs/containers ./cmd/p2pnode && docker build -t p2pnode docs/containers
#
# Only peers that have the network's secret or a grant can join, even if the port is published: see README.md.

# This stage only makes an empty directory. Some builders create a WORKDIR only for a step that follows it.
FROM scratch AS empty
WORKDIR /data
COPY p2pnode /p2pnode

FROM scratch
COPY p2pnode /p2pnode
# A new volume takes its owner from this directory.
COPY --from=empty --chown=65532:65532 /data /data
USER 65532:65532
ENV P2PNODE_HOME=/data
VOLUME /data
EXPOSE 4747/tcp 4747/udp
HEALTHCHECK CMD ["/p2pnode", "health"]
ENTRYPOINT ["/p2pnode"]
CMD ["run"]
