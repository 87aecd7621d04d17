// Package api is the Go client for a running p2pnode, and the server of its HTTP API. It links the whole node:
// a program that needs only keys, members, services and events should use package node/client.
//
// # The client
//
// [NewClient] takes the address that 'p2pnode run' prints, by default that of a Unix socket:
//
//	client, err := api.NewClient("unix:/run/user/1000/p2pnode/api.sock")
//	...
//	_, err = client.Set(ctx, "color", []byte("teal"), api.WriteOptions{})
//	color, err := client.Get(ctx, "color", "")
//
// A [Client] has methods for keys, members, services, events, locks and jobs. Its watches, such as [Client.WatchState], are
// iterators. [Client.WithReconnect] carries them across a restart of the node, [Client.WithToken] adds the token that a TCP address
// requires, and [Client.WithTopic] selects a topic. A refused request returns an [*Error], whose code does not change between releases.
//
// # The server
//
// A program that embeds a node serves its API with [Start], or with [New] for other listeners. The files client_*.go hold the client,
// and routes_*.go the server.
//
// # The protocol
//
// The API is JSON over HTTP. It listens on a unix socket, whose mode 0600 is the only authentication, or on TCP, where it
// requires a bearer token and, except on loopback, TLS. It serves its own description at /openapi.json, and follows these
// conventions:
//
//   - Field names are snake_case. 64-bit numbers are decimal strings (Uint64), times are RFC 3339 in UTC (Time), peer IDs are
//     never abbreviated, and lists are {"items":[...],"next_cursor":null} (Page). Within /v1, fields may be added but are never
//     removed.
//   - Errors are application/problem+json (Error). Their code is one of the slugs that `p2pnode errors` lists.
//   - Streams are server-sent events, with a ping after every 15 s of silence. A client that reads too slowly, or resumes from
//     an event that is no longer stored, receives a gap event and then a fresh snapshot. Events of /v1/events have no IDs and
//     no snapshot: after each connection and each gap, read GET /v1/members.
//   - The body of PUT /v1/state/{key} is the raw value, and its Content-Type is stored with it. Options go in the query (ttl,
//     wait, wait_timeout, topic) and in If-Match and If-None-Match. The key is the rest of the path. If URL normalisation would
//     change a key (it has empty, "." or ".." segments), send its slashes as %2F.
package api
