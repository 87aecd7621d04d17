package main

// This file holds what the work commands do differently for a job with a list.

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/node/input"
	"github.com/p2pnode/p2pnode/nonce"
)

func hasList(j api.Job) bool { return j.Exec != nil && j.Exec.Items > 0 }

// unitOf returns what the progress of a job is counted in.
func unitOf(j api.Job) string {
	if hasList(j) {
		return "item"
	}
	return "nonce"
}

func doneUnitOf(j api.Job) string {
	if hasList(j) {
		return "items completed"
	}
	return "nonces searched"
}

// readList returns the text of the file that --input names, once it has checked the items.
func (a *app) readList(ctx context.Context, path string) (string, error) {
	in, name, err := a.open(ctx, path)
	if err != nil {
		return "", readError(name, err)
	}
	defer in.Close()
	text, err := input.ReadAll(in, nonce.MaxList)
	if errors.Is(err, input.ErrTooLarge) {
		return "", node.NewError(node.CodeBadJob, err, plain(name)+" is larger than "+size(nonce.MaxList), "split the list into several jobs")
	}
	if err != nil {
		return "", readError(name, err)
	}
	items := nonce.SplitList(string(text))
	if err := nonce.CheckList(items); err != nil {
		return "", node.NewError(node.CodeBadJob, err, plain(name)+": "+err.Error(), "")
	}
	if i := slices.Index(items, ""); i >= 0 {
		a.warn(fmt.Sprintf("%s: line %d is empty, and the program runs for empty lines too", plain(name), i+1), "to leave them out: grep . FILE")
	}
	return string(text), nil
}
