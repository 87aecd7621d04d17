package api

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"

	"github.com/p2pnode/p2pnode/node/internal/apiclient"
)

// Backup writes a backup of the node's network to out, and verifies it on the way. Check the report's Missing: a backup is made even if
// some topics or the log cannot be read. Errors from out are wrapped.
func (c *Client) Backup(ctx context.Context, out io.Writer) (BackupReport, error) {
	req, err := c.request(ctx, http.MethodGet, backupPath, nil, nil)
	if err != nil {
		return BackupReport{}, err
	}
	resp, err := c.send(req)
	if err != nil {
		return BackupReport{}, err
	}
	defer resp.Body.Close()
	sink := &tail{out: out}
	report, err := VerifyBackup(io.TeeReader(resp.Body, sink))
	switch {
	case sink.err != nil:
		return BackupReport{}, fmt.Errorf("writing the backup: %w", sink.err)
	case errors.Is(err, errBackupTruncated):
		return report, c.failed(req, apiclient.ErrStreamEnded)
	case err != nil:
		return report, c.failed(req, err)
	}
	return report, nil
}

// Restore sends a backup to the node, which verifies all of it and then restores what it can; check the report's Missing. After an
// *Error with the code bad-backup nothing has changed. A restore can be repeated. Errors from in are wrapped.
func (c *Client) Restore(ctx context.Context, in io.Reader, o RestoreOptions) (RestoreReport, error) {
	query := params("topic", o.Topic, "prefix", o.Prefix, "from_network", o.FromNetwork,
		"dry_run", strconv.FormatBool(o.DryRun), "no_keys", strconv.FormatBool(o.NoKeys),
		"overwrite", strconv.FormatBool(o.Overwrite), "access_only", strconv.FormatBool(o.AccessOnly))
	return upload[RestoreReport](ctx, c, restorePath, query, "backup", in)
}
