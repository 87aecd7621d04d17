package api_test

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	. "github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/node/internal/fsm"
)

// sampleBackup returns a backup with every kind of line.
func sampleBackup(t *testing.T) (string, BackupReport) {
	report := BackupReport{Schema: "p2pnode.backup-report/v1", Network: "lab", Topics: []BackupTopic{{Name: "main", Keys: 1}}, Log: &BackupLog{1, 1, 7}}
	part := fsm.Part{Of: fsm.Summary{Token: 7, Last: 1}, Segment: fsm.Segment{Records: []fsm.Record{{Name: "e", Payload: []byte("pay 5")}}}}
	owner := snapshotOf(t, 1, gossipstate.Mutation{Key: "color"})

	var file strings.Builder
	sum := sha256.New()
	add := func(line any) {
		text, err := json.Marshal(line)
		require.NoError(t, err)
		fmt.Fprintf(&file, "%s\n", text)
		require.NoError(t, json.NewEncoder(sum).Encode(object(t, string(text)))) // with sorted fields
	}
	add(jsonObject{"schema": "p2pnode.backup/v1", "network": "lab", "authorities": nil})
	file.WriteString(lines(exportOf(t, owner))[1])
	d := owner.Digest()
	fmt.Fprintf(sum, "main %x %d %d %x\n", d.Owner[:], uint64(d.Generation), uint64(d.Version), d.Root[:])
	add(jsonObject{"schema": "p2pnode.backup-log/v1", "part": part.Encode()})
	add(report)
	add(jsonObject{"schema": "p2pnode.backup-end/v1", "sha256": hex.EncodeToString(sum.Sum(nil))})
	return file.String(), report
}

func TestVerifyBackupAcceptsReformattedFile(t *testing.T) {
	t.Parallel()
	file, want := sampleBackup(t)
	var indented bytes.Buffer
	for line := range strings.Lines(file) {
		require.NoError(t, json.Indent(&indented, []byte(line), "", "  "))
	}
	for _, text := range []string{file, strings.TrimSpace(file), "\ufeff" + strings.ReplaceAll(file, "\n", "\r\n\r\n"), indented.String()} {
		report, err := VerifyBackup(strings.NewReader(text))
		require.NoError(t, err)
		require.Equal(t, want, report)
	}
}

func TestVerifyBackupRejectsDamage(t *testing.T) {
	t.Parallel()
	file, _ := sampleBackup(t)
	lines := slices.Collect(strings.Lines(file))
	damaged := []string{file + file, file + "x"}
	for i, line := range lines {
		with := func(text string) string { return strings.Join(slices.Replace(slices.Clone(lines), i, i+1, text), "") }
		damaged = append(damaged, with(""), with(line+line), strings.Join(lines[:i], ""), strings.Join(lines[:i], "")+line[:len(line)/2])
		for at := 0; at < len(line)-1 && i != 1; at++ { // the line of an owner is signed
			flipped := []byte(line)
			flipped[at] ^= 1
			damaged = append(damaged, with(string(flipped)))
		}
	}
	for _, text := range damaged {
		_, err := VerifyBackup(strings.NewReader(text))
		require.ErrorAs(t, err, new(*LineError), text)
	}
}
