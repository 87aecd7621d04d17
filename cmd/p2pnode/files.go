package main

// This file opens the files that commands read.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"strings"
	"unicode"

	"github.com/p2pnode/p2pnode/cmd/p2pnode/internal/config"
	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/input"
)

// maxTokenFile limits the file that holds a client's token, in bytes. A guess: far more than HTTP servers accept in a header.
const maxTokenFile = 1 << 20

// open opens a file, or standard input for "-", and returns its name for messages. Reading fails with ctx.Err() as soon as ctx
// ends, even if it is waiting for a terminal or a pipe.
func (a *app) open(ctx context.Context, file string) (in io.ReadCloser, name string, err error) {
	source, name := io.NopCloser(a.in), "standard input"
	if file != "-" {
		if source, err = os.Open(file); err != nil {
			return nil, "", err
		}
		name = file
	}
	r, w := io.Pipe()
	stop := context.AfterFunc(ctx, func() { w.CloseWithError(ctx.Err()) })
	go func() { // a read that never returns keeps this goroutine until the process exits
		defer stop()
		defer source.Close()
		_, err := io.Copy(w, source)
		w.CloseWithError(err)
	}()
	return r, name, nil
}

// readBytes returns up to limit bytes of a file, or of standard input for "-", exactly as they are.
func (a *app) readBytes(ctx context.Context, file string, limit int64) (data []byte, name string, err error) {
	in, name, err := a.open(ctx, file)
	if err != nil {
		return nil, "", readError(name, err)
	}
	defer in.Close()
	data, err = io.ReadAll(io.LimitReader(in, limit))
	return data, name, readError(name, err)
}

// readError turns an error in opening or reading the named input into a usage error. It returns nil and a context's errors unchanged.
func readError(name string, err error) error {
	if err == nil || errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) {
		return err
	}
	if named, ok := errors.AsType[*fs.PathError](err); ok {
		return node.NewError(node.CodeBadUsage, err, plain(named.Error()), "")
	}
	return node.NewError(node.CodeBadUsage, err, plain(name+": "+err.Error()), "")
}

// uploadError names the file in the error of a request that has sent it, if the file is the cause. The node does not know the name.
func uploadError(name string, err error) error {
	if errors.As(err, new(*fs.PathError)) {
		return readError(name, err)
	}
	if refusal := cmp.Or(answerWithCode(err, node.CodeBadExport), answerWithCode(err, node.CodeBadBackup)); refusal != nil {
		refusal.Detail = name + ": " + refusal.Detail
	}
	return err
}

// readToken returns the token in a file, without white space around it, or "" if path is "". Its errors never quote the content.
func readToken(path string) (string, error) {
	if path == "" {
		return "", nil
	}
	text, err := input.ReadFile(path, maxTokenFile)
	if err != nil {
		return "", node.NewError(node.CodeBadUsage, err, config.EnvTokenFile+": "+err.Error(), "")
	}
	token := strings.TrimSpace(string(text))
	lines := slices.DeleteFunc(strings.Split(token, "\n"), func(line string) bool { return strings.TrimSpace(line) == "" })
	var problem string
	switch {
	case len(lines) > 1:
		problem = fmt.Sprintf("has %d lines of text", len(lines))
	case strings.ContainsFunc(token, func(r rune) bool { return r <= unicode.MaxASCII && r != '\t' && unicode.IsControl(r) }):
		problem = "contains a control character"
	default:
		return token, nil
	}
	return "", node.NewError(node.CodeBadUsage, nil, config.EnvTokenFile+": "+plain(path)+" "+problem,
		"the file must hold only the token, as text on one line; the node's api.token_file is a different file")
}
