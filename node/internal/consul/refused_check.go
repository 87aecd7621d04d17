// This file keeps an instance from passing without a check that its application has asked for. Nomad and Vault register
// a service before its checks, and only log the refusal of a check.

package consul

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/service"
)

const (
	// refusedName names the placeholder of a check whose own ID cannot be used.
	refusedName = "refused"
	// maxRefusal is the length of the reason that a placeholder publishes, which must fit into a check's output.
	maxRefusal = 200
)

// failInstead gives the instance of the refused check c a placeholder, and returns the error for the client. The placeholder is a TTL
// check that cannot be renewed, so nodes of every release list it as critical. It is replaced and removed like any added check.
func (h *Handler) failInstead(r *http.Request, c checkSpec, cause error) error {
	refused := refuse(http.StatusBadRequest, "%v", cause)
	ref := checkRef{nativeID(c.serviceID), nativeID(c.id)}
	reason := refusalText(cause)
	placeholder := checkSpec{id: c.id,
		CheckTTL: 24 * time.Hour, Meta: map[string]string{metaAdded: "true", metaRefused: reason, metaCheckID: c.id}}
	if !isCheckID(c.id) || h.checkIDIsFree(r.Context(), placeholder, ref.instance) != nil {
		ref.name, placeholder.id = refusedName, defaultCheckPrefix+c.serviceID+":"+refusedName
		delete(placeholder.Meta, metaCheckID)
	}
	err := h.putCheck(r, ref, placeholder)
	remedy := fmt.Sprintf("the check %q is registered correctly or deregistered", placeholder.id)
	switch {
	case errors.As(err, new(*service.FieldError)): // the instance has no room for another check
		err, remedy = h.cfg.Registry.SetMaintenance(r.Context(), ref.instance, true, reason), "its maintenance mode is turned off"
	case err == nil:
		err = h.cfg.Registry.RenewCheck(r.Context(), ref.instance, ref.name, errors.New(reason))
	}
	if err != nil {
		return refused // there is no such instance, or this client may not change it
	}
	return fmt.Errorf("%w; the instance is critical until %s", refused, remedy)
}

// refusalText describes cause for all members, so it leaves out values such as a URL with a password.
func refusalText(cause error) string {
	text := cause.Error()
	if e, ok := errors.AsType[*service.FieldError](cause); ok {
		text = e.Field + " " + e.Want
	}
	return "the check was refused: " + strings.ToValidUTF8(text[:min(len(text), maxRefusal)], "")
}
