package main

// This file decides which changes of access need the user's consent. A dry run shows what each would do.

import (
	"context"
	"fmt"

	"github.com/p2pnode/p2pnode/node/api"
)

// consentToRemoval asks before r removes shared keys. On a terminal it also asks after any warning. It returns the
// warnings that it has printed.
func (a *app) consentToRemoval(ctx context.Context, r *api.Removal) (shown []api.Problem, err error) {
	if r.DryRun || r.Retire && !r.Force { // such a retirement fails if it cannot keep every key
		return nil, nil
	}
	trial := *r
	trial.DryRun = true
	var plan api.RemovalReport
	err = a.talk(ctx, removalTimeout, func(ctx context.Context, client *api.Client) (err error) {
		plan, err = client.RemoveMember(ctx, trial)
		return err
	})
	if err != nil {
		return nil, err
	}
	r.Peer = plan.Peer // the name could pass to another member meanwhile
	a.warnOfRemoval(plan.Warnings, nil)
	verb, who := "revoking", nameAndID(plan.Name, plan.Peer)
	if r.Retire {
		verb = "retiring"
	}
	if loss := keyLoss(plan.KeysRemoved, plan.KeysUncounted); loss != "" {
		return plan.Warnings, a.confirmRisk(fmt.Sprintf("%s %s %s", verb, who, loss), safeRemoval(*r))
	}
	if len(plan.Warnings) > 0 && a.canAsk() {
		return plan.Warnings, a.confirm(fmt.Sprintf("continue %s %s?", verb, who))
	}
	return plan.Warnings, nil
}

const withoutForce = "without --force, the command says how to keep them"

// safeRemoval says how to remove the member without losing keys.
func safeRemoval(r api.Removal) string {
	switch {
	case r.DropKeys:
		return "to keep them, use --keep-keys in place of --drop-keys"
	case r.Force:
		return withoutForce
	case r.KeepKeys:
		return "no other running node can verify them: start their writers, or use 'p2pnode access retire' if you trust the node"
	}
	return "to keep them, add --keep-keys"
}

// consentToChange asks before change readmits a revoked peer or removes keys. It returns the warnings that it has printed.
func (a *app) consentToChange(ctx context.Context, change api.AccessChange) (shown []api.Problem, err error) {
	if change.DryRun {
		return nil, nil
	}
	change.DryRun = true
	var plan api.AccessOutcome
	err = a.talk(ctx, accessTimeout(change), func(ctx context.Context, client *api.Client) (err error) {
		plan, err = requestAccessChange(ctx, client, change)
		return err
	})
	if err != nil || !plan.Changed {
		return nil, err
	}
	if f := plan.Former; f != nil && f.Revoked {
		risk := fmt.Sprintf("%s was %s, and a grant lets it in again", nameAndID(f.Name, plan.Peer), formerText(f))
		return nil, a.confirmRisk(risk, "if the machine was lost or stolen, leave it revoked, and invite its replacement")
	}
	loss := keyLoss(plan.KeysRemoved, plan.KeysUncounted)
	if loss == "" {
		return nil, nil
	}
	if plan.Rule != nil {
		shown = plan.Rule.Warnings
	}
	a.warnOfRemoval(shown, nil)
	return shown, a.confirmRisk("this change of access "+loss, safeChange(change, plan))
}

// safeChange says how to make a change of access without losing keys.
func safeChange(change api.AccessChange, plan api.AccessOutcome) string {
	switch {
	case change.Do == "forget" && plan.KeysUncounted:
		return "the member has topics that this node lacks: 'p2pnode access retire' keeps its keys on all topics"
	case change.Do == "forget":
		return "to keep them, add --keep-keys"
	case change.DropKeys:
		return "to keep them, leave out --drop-keys"
	case change.Force:
		return withoutForce
	case change.Topic != "" && change.Peer != "":
		return "keys under ~/ cannot be adopted: set them on a permitted writer, and delete them on the others"
	}
	return "they were deleted by a member whose writes are ignored so far: save them first with 'p2pnode backup'"
}
