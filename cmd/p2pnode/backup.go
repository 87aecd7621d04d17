package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"

	"github.com/spf13/cobra"

	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/api"
)

func (a *app) backupCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "backup FILE|-",
		Short: "Back up the keys, access list and log of the whole network",
		Long: `Save all topics, the access list, the total-order log and the fencing tokens in one file, and print what it holds and what
it lacks. Any running node can do this: it reads the topics that it does not hold from other members, and the log from the
voters. Use - to write the backup to standard output, and the report to standard error.

The file has mode 0600 and is not encrypted. It is replaced only after the new backup is verified and on disk.
'p2pnode state verify' checks it offline, and 'p2pnode restore' restores it.

The exit code is 5 if a topic or the log could not be read from a node that is current. Such a backup is still written, but never
over an existing one. Neither is a backup that lacks a topic of the existing one.`,
		Args: exactArgs("FILE"),
		RunE: func(c *cobra.Command, args []string) error {
			return a.talk(c.Context(), 0, func(ctx context.Context, client *api.Client) error { return a.backup(ctx, client, args[0]) })
		},
	}
}

func (a *app) backup(ctx context.Context, client *api.Client, file string) (err error) {
	var report api.BackupReport
	if file == "-" {
		report, err = client.Backup(ctx, a.out)
		a.out = a.err
	} else {
		err = replaceFile(file, func(out io.Writer) (err error) {
			if report, err = client.Backup(ctx, out); err != nil {
				return err
			}
			return a.checkReplacement(file, report)
		})
	}
	if err != nil {
		return err
	}
	return a.showBackup("saved", report)
}

// checkReplacement returns an error if the backup that report describes must not replace file.
func (a *app) checkReplacement(file string, report api.BackupReport) error {
	if old, err := os.Stat(file); err != nil || !old.Mode().IsRegular() || old.Size() == 0 {
		return nil
	}
	missing := report.Missing
	if len(missing) == 0 {
		missing = droppedTopics(file, report)
	}
	if len(missing) == 0 {
		return nil
	}
	a.warnMissing("not in the backup", missing)
	return node.NewError(node.CodeBackupIncomplete, nil, "the backup is incomplete, so "+plain(file)+" was not replaced",
		"to save what is available, name a new file")
}

// droppedTopics returns a warning for each topic that has keys in file, if that is a backup, and is not in report.
func droppedTopics(file string, report api.BackupReport) (dropped []api.ImportWarning) {
	in, err := os.Open(file)
	if err != nil {
		return nil
	}
	defer in.Close()
	old, err := api.VerifyBackup(in)
	if err != nil {
		return nil
	}
	for _, t := range old.Topics {
		kept := slices.ContainsFunc(report.Topics, func(saved api.BackupTopic) bool { return saved.Name == t.Name })
		if !kept && t.Keys+t.Owned+t.Work > 0 {
			dropped = append(dropped, api.ImportWarning{
				Detail: "topic " + t.Name + ", which the existing file has and no member holds",
				Hint:   "if the topic was given up on purpose, move or delete the file",
			})
		}
	}
	return dropped
}

// verifyBackup checks a backup offline. network is the required one, or "".
func (a *app) verifyBackup(in io.Reader, name, network string) error {
	report, err := api.VerifyBackup(in)
	switch {
	case errors.As(err, new(*api.LineError)):
		return node.NewError(node.CodeNotVerified, err, plain(name+": "+err.Error()), "use an unchanged file that 'p2pnode backup' wrote")
	case err != nil:
		return readError(name, err)
	case network != "" && report.Network != network:
		return node.NewError(node.CodeNotVerified, nil, fmt.Sprintf("%s is a backup of network %s, not %s", plain(name), plain(report.Network), network), "")
	}
	return a.showBackup("verified", report)
}

// showBackup prints a report, and returns an error if the backup is incomplete.
func (a *app) showBackup(did string, r api.BackupReport) error {
	switch {
	case a.json:
		if err := a.writeJSON(r); err != nil {
			return err
		}
	case !a.quiet:
		a.showBackupTitle(did, r)
		for _, t := range r.Topics {
			a.printf("  topic %s: %s", plain(t.Name), count(t.Keys, "shared key"))
			a.endCounts([]namedCount{{t.Owned, "under ~/"}, {t.Work, "under work/"}})
		}
		if r.Rules > 0 {
			a.printf("  access list: %s\n", count(r.Rules, "rule"))
		}
		if r.Log != nil {
			a.printf("  log: %s\n  fencing tokens: up to %s\n", savedRecords(r.Log), r.Log.Token)
		}
		a.showExcluded(r)
	}
	if a.warnMissing("not in the backup", r.Missing); len(r.Missing) > 0 {
		return node.NewError(node.CodeBackupIncomplete, nil, "the backup is incomplete; what it holds can be restored", "")
	}
	return nil
}

func (a *app) showBackupTitle(did string, r api.BackupReport) {
	a.printf("%s the backup of network %s, made at %s\n", did, plain(r.Network), plain(r.Created))
}

func (a *app) showExcluded(r api.BackupReport) {
	for _, what := range r.Excluded {
		a.printf("not covered: %s\n", plain(what))
	}
}

// warnMissing prints a warning for each missing part, unless the output is JSON.
func (a *app) warnMissing(title string, missing []api.ImportWarning) {
	if a.json {
		return
	}
	for _, m := range missing {
		a.warn(title+": "+plain(m.Detail), plain(m.Hint))
	}
}

func savedRecords(log *api.BackupLog) string {
	text := count(int(log.Records), "record")
	if log.Records < log.Last {
		text += fmt.Sprintf(" (the voters had dropped numbers 1 to %s)", log.Last-log.Records)
	}
	return text
}
