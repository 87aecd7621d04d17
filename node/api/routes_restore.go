package api

// This file holds the route that restores a backup, and its client.

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"

	"github.com/danielgtaylor/huma/v2"
	"github.com/danielgtaylor/huma/v2/adapters/humago"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/consensus"
	"github.com/p2pnode/p2pnode/nonce"
	"github.com/p2pnode/p2pnode/nonce/worker"
)

// RestoreOptions are the options of a restore. The zero value restores everything.
type RestoreOptions struct {
	DryRun      bool   `query:"dry_run" doc:"report what would happen without changing anything"`
	Topic       string `query:"topic" maxLength:"32" doc:"restore only the keys of this topic, and neither the access list nor the log"`
	Prefix      string `query:"prefix" maxLength:"256" doc:"restore only the keys with this prefix, and neither the access list nor the log"`
	NoKeys      bool   `query:"no_keys" doc:"restore only the access list, the log and the fencing tokens"`
	FromNetwork string `query:"from_network" maxLength:"64" doc:"the network of the backup, if it is not that of this node"`
	Overwrite   bool   `query:"overwrite" doc:"also write the values that were changed or removed since the backup"`
	AccessOnly  bool   `query:"access_only" doc:"restore only the access list, for a new authority of running members"`
}

func (o *RestoreOptions) onlyKeys() bool { return o.Topic != "" || o.Prefix != "" }

func (o *RestoreOptions) selects(topic string) bool {
	return !o.NoKeys && !o.AccessOnly && (o.Topic == "" || o.Topic == topic)
}

// RestoreReport lists what a restore has done, and what is still missing.
type RestoreReport struct {
	Schema  string          `json:"schema"` // p2pnode.restore/v1
	DryRun  bool            `json:"dry_run"`
	Backup  BackupReport    `json:"backup" doc:"what the file holds and lacks"`
	Topics  []RestoredTopic `json:"topics"`
	Access  *RestoredAccess `json:"access,omitempty" doc:"absent if the access list was not restored"`
	Log     string          `json:"log" doc:"restored; present if the log had the records already; or empty"`
	Tokens  bool            `json:"tokens" doc:"later fencing tokens are larger than those of the backup"`
	Missing []ImportWarning `json:"missing" doc:"what the file holds but was not restored; empty if the restore is complete"`
}

// RestoredTopic is the outcome of a restore on one topic.
type RestoredTopic struct {
	Name    string      `json:"name"`
	Joined  bool        `json:"joined" doc:"the node has joined the topic for the restore, and stays on it"`
	Keys    AdoptReport `json:"keys"`
	Allowed []string    `json:"allowed" doc:"the prefixes of the write rules to which the node has added itself"`

	Jobs       int `json:"jobs" doc:"finished jobs of other nodes that this node now keeps"`
	Unfinished int `json:"unfinished" doc:"running jobs of other nodes, which must be submitted again"`

	RemovedJobs int `json:"removed_jobs,omitempty" doc:"jobs that were skipped, because they were removed since"`
}

// RestoredAccess counts the rules of a backup's access list.
type RestoredAccess struct {
	Added int `json:"added"`
	Kept  int `json:"kept" doc:"not added, because the network has changed or removed the rule"`
}

func (s *Server) restore(_ context.Context, o *RestoreOptions) (*huma.StreamResponse, error) {
	return &huma.StreamResponse{Body: func(hc huma.Context) {
		r, w := humago.Unwrap(hc)
		ctx, cancel := context.WithCancel(hc.Context())
		defer cancel()
		defer s.cancelAtClose(cancel)()
		rs := &restorer{server: s, options: o, jobs: map[string][]worker.Change{}}
		err := s.bodies.alone(ctx, w, r, "a restore", func() error {
			if err := rs.read(ctx, r.Body); err != nil {
				return err
			}
			return rs.apply(ctx)
		})
		answerEarly(w, r, func(w http.ResponseWriter) {
			if err != nil {
				writeProblem(w, r, s.failRestore(err))
				return
			}
			w.Header().Set("Content-Type", "application/json")
			_ = json.NewEncoder(w).Encode(rs.report) // fails only if the client has left
		})
	}}, nil
}

// restorer is one restore. It reads the whole file before it changes anything. After that, a part that fails does not stop the others.
type restorer struct {
	server  *Server
	options *RestoreOptions
	file    *backupReader
	state   *replica.Restoration
	report  RestoreReport

	jobs     map[string][]worker.Change // the work keys of all owners, by topic
	jobBytes int
}

func (r *restorer) read(ctx context.Context, body io.Reader) (err error) {
	o := r.options
	if o.NoKeys && o.onlyKeys() {
		return invalid("query.no_keys", "true", "cannot be combined with a topic or a prefix")
	}
	if o.NoKeys && o.Overwrite {
		return invalid("query.overwrite", "true", "applies only to keys, so it cannot be combined with no_keys")
	}
	if o.AccessOnly && (o.onlyKeys() || o.Overwrite) {
		return invalid("query.access_only", "true", "cannot be combined with a topic, a prefix or overwrite")
	}
	if r.file, err = openBackup(ctx, body); err != nil {
		return err
	}
	head := r.file.head
	if want := cmp.Or(o.FromNetwork, r.server.node.Info().Network); head.Network != want {
		return problem(node.CodeBadBackup, fmt.Sprintf("nothing was restored: the backup is of network %q, not %q", head.Network, want),
			"to restore it here, add --from-network "+head.Network)
	}
	keys := replica.AdoptOptions{Prefix: o.Prefix, DryRun: o.DryRun, Overwrite: o.Overwrite}
	if r.state, err = r.server.node.Replica().Restore(head.Network, head.Authorities, keys); err != nil {
		return r.file.lines.fatal(err)
	}
	selected := replica.ReadOptions{
		Keep:      func(topic, key string) bool { return o.selects(topic) && strings.HasPrefix(key, o.Prefix) },
		MaxMemory: r.server.node.Replica().MaxMemory(),
	}
	err = r.file.readAll(selected, func(s *replica.Snapshot) error {
		if s.Topic() != wire.Members && !o.selects(s.Topic()) {
			return nil
		}
		return cmp.Or(r.state.Add(s), r.addJobs(s))
	})
	if err == nil && o.Topic != "" && !slices.ContainsFunc(r.file.report.Topics, func(t BackupTopic) bool { return t.Name == o.Topic }) {
		return problem(node.CodeUnknownTopic, fmt.Sprintf("the backup has no topic %q", o.Topic), "'p2pnode state verify FILE' lists its topics")
	}
	return err
}

func (r *restorer) addJobs(s *replica.Snapshot) error {
	if r.state.Ignores(s) {
		return nil
	}
	owner := nonce.ID(s.Digest().Owner)
	for _, e := range s.Entries(nonce.Prefix) {
		if !e.Tombstone && strings.HasPrefix(e.Key, r.options.Prefix) {
			r.jobs[s.Topic()] = append(r.jobs[s.Topic()], worker.Change{Owner: owner, Key: strings.Clone(e.Key), Value: e.Value})
			r.jobBytes += e.Size()
		}
	}
	if r.jobBytes > r.server.node.Replica().MaxMemory() {
		return replica.ErrBackupTooLarge
	}
	return nil
}

func (r *restorer) apply(ctx context.Context) error {
	r.report = RestoreReport{
		Schema: "p2pnode.restore/v1", DryRun: r.options.DryRun, Backup: r.file.report, Topics: []RestoredTopic{}, Missing: []ImportWarning{},
	}
	if err := r.state.Begin(ctx); err != nil {
		return err
	}
	// The log comes first: the access list may admit peers that send records, or have a rule that excludes this node from the log.
	if !r.options.onlyKeys() && !r.options.AccessOnly && r.file.report.Log != nil {
		r.restoreLog(ctx)
	}
	if !r.options.onlyKeys() && len(r.file.head.Authorities) > 0 {
		r.restoreAccess(ctx)
	}
	for _, t := range r.file.report.Topics {
		if r.options.selects(t.Name) {
			r.state.AddTopic(replica.SavedTopic{
				Name: t.Name, DroppedClock: gossipstate.Clock(t.DroppedVersion), DroppedOwnedClock: gossipstate.Clock(t.DroppedOwnedVersion),
			})
			if err := r.restoreTopic(ctx, t.Name); err != nil {
				r.failed("topic "+t.Name, err)
			}
		}
	}
	return ctx.Err()
}

func (r *restorer) failed(what string, err error) {
	e := r.server.failRestore(err)
	r.report.Missing = append(r.report.Missing, ImportWarning{what + ": " + e.Detail, e.Hint})
}

func (r *restorer) restoreLog(ctx context.Context) {
	done, err := r.server.node.Consensus().Restore(ctx, &r.file.log, r.options.DryRun)
	switch r.report.Tokens = done.Tokens; {
	case !done.Tokens:
		r.failed("the log and the fencing tokens", err)
	case errors.Is(err, consensus.ErrRefused):
		r.failed("the log", problem(node.CodeConsensusRefused, err.Error(), "restore into a new voter group, before anything is sent to its log"))
	case err != nil:
		r.failed("the log", err)
	case done.Present:
		r.report.Log = "present"
	default:
		r.report.Log = "restored"
	}
}

func (r *restorer) restoreAccess(ctx context.Context) {
	added, kept, err := r.state.Access(ctx)
	if err != nil {
		r.failed("the access list", err)
		return
	}
	r.report.Access = &RestoredAccess{added, kept}
}

func (r *restorer) restoreTopic(ctx context.Context, name string) error {
	joins := !slices.Contains(r.server.node.Topics(), name)
	if joins && !r.options.DryRun {
		if err := r.server.node.JoinTopic(ctx, name); err != nil {
			return err
		}
	}
	keys, err := r.state.Keys(ctx, name)
	if err != nil {
		return err
	}
	topic := RestoredTopic{Name: name, Joined: joins, Keys: *adoptReportOf(keys.Adopted), Allowed: append([]string{}, keys.Allowed...)}
	if err := r.restoreJobs(ctx, &topic); err != nil {
		r.failed("the jobs of topic "+name, err)
	}
	r.report.Topics = append(r.report.Topics, topic)
	if keys.Forbidden > 0 {
		return problem(node.CodeNotAllowed, fmt.Sprintf("keys that this node may not write: %d", keys.Forbidden), "repeat the restore on an authority")
	}
	return nil
}

func (r *restorer) restoreJobs(ctx context.Context, topic *RestoredTopic) error {
	name := topic.Name
	if topic.Joined && r.options.DryRun {
		name = "" // the topic has no pool yet, and any other can count its jobs
	}
	pool, err := r.server.node.Work(name)
	if err != nil {
		return err
	}
	outdated, err := r.state.Outdated(ctx, topic.Name)
	if err != nil {
		return err
	}
	saved := r.jobs[topic.Name]
	for i := range saved {
		saved[i].Outdated = outdated[gossipstate.ID(saved[i].Owner)] && !r.options.Overwrite
	}
	jobs, err := pool.Restore(ctx, saved, r.options.DryRun)
	if err != nil {
		return err
	}
	topic.Jobs, topic.Unfinished, topic.RemovedJobs = jobs.Kept, jobs.Unfinished, jobs.Removed
	if jobs.NoRoom > 0 {
		return problem(node.CodeQuotaExceeded, fmt.Sprintf("finished jobs for which this node has no room: %d", jobs.NoRoom),
			"repeat the restore on another node, with --prefix work/")
	}
	return nil
}

// failRestore explains why a restore, or a part of it, failed.
func (s *Server) failRestore(err error) *Error {
	const inParts = "restore with --no-keys, and divide the keys among several nodes with --topic or --prefix"
	switch {
	case errors.As(err, new(*LineError)):
		return problem(node.CodeBadBackup, "nothing was restored: "+err.Error(), "use an unchanged file that 'p2pnode backup' wrote")
	case errors.Is(err, replica.ErrBackupTooLarge):
		return problem(node.CodeQuotaExceeded, "nothing was restored: the keys do not fit into this node's memory"+s.budgetNote(),
			"raise state.max_memory; or "+inParts)
	case errors.As(err, new(*gossipstate.QuotaError)):
		return problem(node.CodeQuotaExceeded, err.Error(), inParts)
	case errors.Is(err, replica.ErrListLost):
		return problem(node.CodeNotReady, err.Error(), "restore a backup that has its list, without --dry-run; or start it with --new-access-list")
	case errors.Is(err, replica.ErrOpenNetwork), errors.Is(err, replica.ErrNoAuthority):
		return problem(node.CodeNotAllowed, err.Error(), "repeat the restore on a node that network.authorities names")
	}
	return s.fail(err, "")
}
