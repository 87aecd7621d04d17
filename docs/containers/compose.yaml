# A private network: gate is its authority and has a published port, and any number of other nodes join it by invite. README.md has
# the commands.
#
# A node cannot detect the address of the host that forwards its port. Without PUBLIC_IP it would advertise only the container's address.
services:
  gate:
    image: p2pnode
    build: .
    environment:
      P2PNODE_NODE_NAME: gate
      P2PNODE_NETWORK_PRIVATE: "true"
      P2PNODE_NETWORK_MDNS: "false"
      P2PNODE_NETWORK_UPNP: "false"
      P2PNODE_NETWORK_ANNOUNCE_ADD: /ip4/${PUBLIC_IP:?address of this machine}/tcp/4747,/ip4/${PUBLIC_IP}/udp/4747/quic-v1
    ports:
      - 4747:4747/tcp
      - 4747:4747/udp
    volumes:
      - gate:/data
  node:
    image: p2pnode
    environment:
      P2PNODE_INVITE: ${INVITE} # without an invite a new node exits, instead of starting a network of its own
      P2PNODE_NETWORK_MDNS: "false"
      P2PNODE_NETWORK_UPNP: "false"
volumes:
  gate:
