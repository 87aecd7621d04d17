package main

// crowd is how many identities of one worker stay connected at a time, in assaults that keep them.
const crowd = 16

var assaults = []assault{
	{name: "topics", does: "subscribes to endless topic names, and grafts itself into their meshes", prepare: topics},
	{name: "control", does: "offers, wants and declines endless message ids, and names invented peers to go to", prepare: control},
	{name: "deaf", does: "is in the meshes and reads nothing", prepare: deaf, kept: crowd},
	{name: "keys", does: "sets and deletes endless keys of its own, up to the limits", prepare: keys},
	{name: "floods", does: "publishes one key over and over", prepare: floods},
	{name: "pushes", does: "pushes one key over and over, with gaps and forgeries", prepare: pushes, lasting: true},
	{name: "trees", does: "announces what does not exist, grafts all, forwards nothing and acknowledges late", prepare: trees, lasting: true},
	{name: "children", does: "does the same with many identities", prepare: trees, kept: crowd},
	{name: "distances", does: "invents short round trips, changes them all the time, and forwards nothing", prepare: distances, lasting: true},
	{name: "owners", does: "publishes endless self-made owners", prepare: published(16, 10)},
	{name: "bulky", does: "publishes endless self-made owners, each as large as a rumor may be", prepare: published(1, 64_000)},
	{name: "synced", does: "teaches endless small self-made owners over sync", prepare: synced(32, 1, 100)},
	{name: "large", does: "teaches self-made owners of almost 1 MiB over sync", prepare: synced(1, 16, 65_000)},
	{name: "aged", does: "teaches owners that nobody has heard of, with any age", prepare: aged},
	{name: "members", does: "teaches self-made owners that live on, as members do", prepare: members, lasting: true},
	{name: "accusations", does: "has members of its own accuse all honest ones", prepare: accusations, lasting: true},
	{name: "jobs", does: "submits endless jobs", prepare: jobs},
	{name: "equivocation", does: "signs two histories of endless owners", prepare: equivocation},
	{name: "forgeries", does: "offers states that their owners did not sign, or not here", prepare: forgeries},
	{name: "malformed", does: "publishes what breaks the rules of rumors", prepare: malformed},
	{name: "replays", does: "publishes again what honest nodes have published", prepare: replays},
	{name: "endless", does: "begins updates of many parts, and ends none", prepare: endless},
	{name: "sketches", does: "syncs with cells and hashes of which nothing can be made, and lists owners that are not there", prepare: sketches},
	{name: "frames", does: "sends frames that are too long, cut off or none, and more questions than may be asked", prepare: frames},
	{name: "greedy", does: "asks for all that the node holds, and reads nothing of it", prepare: greedy, kept: crowd},
	{name: "identities", does: "connects with endless identities", prepare: identities, kept: crowd},
	{name: "half-open", does: "leaves streams at their beginning, also before a protocol is agreed", prepare: halfOpen, kept: crowd},
	{name: "promises", does: "sends the largest frames but for their last byte", prepare: promises, kept: crowd},
	{name: "sockets", does: "begins TCP and QUIC connections that come to nothing", prepare: sockets, kept: 1},
	{name: "descriptions", does: "says every moment that it is another, with other addresses, protocols and records", prepare: descriptions},
	{name: "peers", does: "answers questions for peers with invented ones, and asks itself", prepare: peers, lasting: true},
	{name: "dht", does: "stores endless keys in the DHT, asks for others, and answers with invented peers", prepare: dht, lasting: true},
}
