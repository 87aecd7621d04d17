# One node with a published port, and any number of others that find it by mDNS on the container network:
#
#	PUBLIC_IP=203.0.113.7 docker compose up --scale node=3
#
# A node cannot detect the address of the host that forwards its port. Without PUBLIC_IP it would advertise only the container's address.
services:
  gate:
    image: p2pnode
    build: .
    environment:
      P2PNODE_NODE_NAME: gate
      P2PNODE_NETWORK_ANNOUNCE_ADD: /ip4/${PUBLIC_IP:?address of this machine}/tcp/4747,/ip4/${PUBLIC_IP}/udp/4747/quic-v1
    ports:
      - 4747:4747/tcp
      - 4747:4747/udp
    volumes:
      - gate:/data
  node:
    image: p2pnode
volumes:
  gate:
