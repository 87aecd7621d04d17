// The JSON that the page receives, as far as it uses it. Times named `at` are milliseconds, as from Date.now.
// Package node/api documents the fields that come from a node.

interface Session { write: boolean, testnet: boolean, node: string }
interface Failure { detail: string, hint?: string, conflict?: boolean, current?: Version, unknown?: boolean }
interface Question {
  title: string, subject: string, detail: string, verb: string, action: string, fields: Record<string, unknown>
  /** The value that the action would replace or delete. */
  replaced?: Entry | Version
}

interface Member {
  id: string, name: string, self: boolean, status: string, phi: number, last_heard: string | null, generation: string, version: string,
  neighbour: boolean, agrees: boolean, clock_offset_seconds: number | null, since: string | null, suspected_by: string[] | null,
  refuter: string, refuted_at: string | null, tags: Record<string, string> | null, reachability: string, addrs: string[] | null
  failing?: string[]
}
interface Link { id: string, path: string, mesh: string[] | null }
interface Peer extends Link { name: string, addr: string, transport: string, rtt_seconds: number | null }
interface Status {
  node: { id: string, name: string, version: string, uptime_seconds: number }
  network: { name: string, profile: string, mode: string, authorities: string[] | null }
  state: { topic: string }
  topics: { topic: string, keys: number, bytes: number }[]
  addrs: string[] | null
  counters: { name: string, labels?: Record<string, string>, value: number }[]
  problems: (Failure & { level: string, code: string })[] | null
}
interface Job {
  id: string, name: string, kind: string, state: string, submitter: string, done: string, total: string, leased: string, duplicates: string,
  unconfirmed?: string, network_rate: number | null, eta_seconds: number | null, waiting?: Failure
  results: number, found: { nonce: string, value?: string, hash?: string, worker: string }[] | null
  exec?: { program: string, error: string, error_by: string, items?: number, failed: number }
  range: { start: string, end: string }, slots?: { state?: string, worker?: string }[]
  team?: { id: string, state: string, rate: number, leased: string, accepted: string, rejected: string }[]
}
interface Miner {
  node: string, state: string, chain: string, height: number, rate: number, workers: number, accepted: number, stale: number, rejected: number
  jobs?: string[]
}
interface Ring { name: string, replicas: number, partitions: number, members: { id: string, state: string, health: string, zone: string, partitions: number }[] }
interface ServiceInstance {
  name: string, id: string, node: string, address: string, port: number, tags: string[], status: string, output?: string, reason?: string
}
interface Aggregate { name: string, count: number, estimated: boolean, sum: number | null, mean: number | null, min: number | null, max: number | null }
interface Consensus { state: string, term: string, leader: string, voters: { id: string, role: string, status: string }[] }
interface NamedLock { name: string, held: boolean, holder?: string, token?: string, waiters: number, value?: string, text?: string }
interface Netcheck {
  status: string, verdict: string, to_do: string, udp: string, tcp: string, addresses: { addr: string, verdict: string }[] | null
  router: { before: boolean, udp_mapping: string, forwards: boolean }, hole_punching: { tried: number, worked: number }
}
interface Topic { topic: string, holders?: { id: string, status: string }[] | null }
interface AccessRule { kind: string, peer: string, role: string, prefix: string, writers: string[] | null, by: string, since: string | null, name?: string, topic?: string }
interface AccessList { mode: string, open_members?: string[], held: boolean, role: string, rules: AccessRule[] | null }
interface View {
  at: number, ready: boolean, status: Status, members: Member[], peers: Peer[], jobs?: Job[], rings?: Ring[], aggregates?: Aggregate[],
  consensus?: Consensus, locks?: NamedLock[], netcheck?: Netcheck, digest: object, topics?: Topic[], access?: AccessList, miners?: Miner[]
  job_count: number, ring_count: number, topic_missing?: boolean, jobs_error?: Failure, locks_error?: Failure
  services?: { items: ServiceInstance[], total: number, healthy: number }
}

interface Entry {
  key: string, owner: string, version: string, etag?: string, text: string | null, size: number, written: string | null, expires: string | null, deleted: boolean
  shared: boolean, folder?: boolean, replaced_by?: Entry
}
type OpenKey = Pick<Entry, 'key' | 'owner' | 'shared'>
interface Keys { items?: Entry[], more?: boolean, error?: Failure, path?: string, alike?: string[] }
interface Version extends Omit<Entry, 'text' | 'shared' | 'folder'> {
  value: string | null, text?: string, content_type: string, author?: string, writer?: string, current: boolean
}
interface Versions { items?: Version[], cut?: boolean, gaps?: object[], cause?: string, error?: Failure }
interface Change extends Entry { node: string, at: number, kind: string, cause: string, why?: string, old?: Entry, winner?: Entry }
interface Watching { node: string, at: number }
interface Transition { id: string, name: string, from: string, to: string, accusers: string[] | null, reason: string, at: string }
interface Agreement { began: number, at: number, groups: string[][], sample: boolean }

interface Process { name: string, id: string, state: string, links: Link[] }
interface Faults { partition: string[][] | null, delay_ms: number, loss_percent: number }
interface Network { name: string, names: string[], nodes: Process[], faults: Faults }

interface Milestone { seconds: number }
interface SimResult {
  to_50?: Milestone, to_99?: Milestone, to_100?: Milestone, messages_per_node: number, seeds: number, percentile_seconds?: number[]
  curve: { seconds: number, mean: number, min: number, max: number }[]
}

/** Defined by vendor/d3-force.min.js. */
declare const d3: typeof import('d3-force')
