package api

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"github.com/p2pnode/p2pnode/node"
)

// Check is the result of one health check.
type Check struct {
	Name    string   `json:"name"`
	Status  string   `json:"status" enum:"ok,warn,fail"`
	Detail  string   `json:"detail,omitempty"`
	Lines   []string `json:"lines,omitempty"` // further details
	Hint    string   `json:"hint,omitempty"`  // suggested fix for a warning or failure
	Measure *Measure `json:"measure,omitempty"`
}

// Measure is the value that determined a Check's status. The check warns if Value is below Warn, and fails if it is below Fail.
type Measure struct {
	Name  string `json:"name"`
	Value int    `json:"value"`
	Warn  int    `json:"warn"`
	Fail  int    `json:"fail"`
}

// Health is the response of /livez, /readyz and /v1/health.
type Health struct {
	Status string  `json:"status" enum:"ok,warn,fail"` // the worst status among the checks
	Checks []Check `json:"checks"`
}

// Worst returns the worst status among checks, or ok if there are none.
func Worst(checks []Check) string {
	order := []string{node.CheckOK, node.CheckWarn, node.CheckFail}
	worst := 0
	for _, c := range checks {
		worst = max(worst, slices.Index(order, c.Status))
	}
	return order[worst]
}

// notReady returns an error that lists the failed checks, or nil if there are none.
func (h *Health) notReady() error {
	var failed []string
	for _, c := range h.Checks {
		if c.Status == node.CheckFail {
			failed = append(failed, c.Name+": "+c.Detail)
		}
	}
	if len(failed) == 0 {
		return nil
	}
	return problem(node.CodeNotReady, "the node is not ready: "+strings.Join(failed, "; "), "p2pnode health")
}

func (s *Server) registerHealth(api huma.API) {
	route(api, probeOperation(api, "livez", "Liveness probe: returns 503 if the node's event loop is stuck, regardless of the network"), s.livez)
	route(api, probeOperation(api, "readyz", "Readiness probe: returns 503 with the failed checks if the node is not ready"), s.readyz)
	route(api, operation(api, http.MethodGet, "/v1/health", "health", "Run all health checks; problems come with hints"), s.health)
}

// probeOperation describes a route that responds with a Health, and with the status 503 if a check fails.
func probeOperation(api huma.API, name, summary string) huma.Operation {
	op := operation(api, http.MethodGet, "/"+name, name, summary)
	op.Responses["503"] = &huma.Response{
		Description: "a check failed",
		Content: map[string]*huma.MediaType{
			"application/json": {Schema: api.OpenAPI().Components.Schemas.Schema(reflect.TypeFor[Health](), true, "Health")},
		},
	}
	return op
}

// livez checks only that this process answers and that its event loop runs, because a restart fixes no other problem.
func (s *Server) livez(context.Context, *struct{}) (*healthOutput, error) {
	return probeResult([]node.Check{processCheck(s.node.Info().Started, s.node.Replica().Stuck())}), nil
}

// processCheck returns the check of /livez. stuck is the result of replica.Replica.Stuck.
func processCheck(started time.Time, stuck error) node.Check {
	if stuck != nil {
		return node.Check{
			Name: "process", Status: node.CheckFail, Detail: stuck.Error(), Hint: "check the node's disk, and restart the node",
		}
	}
	up := time.Since(started).Round(time.Second)
	return node.Check{Name: "process", Status: node.CheckOK, Detail: fmt.Sprintf("pid %d, up %s", os.Getpid(), up)}
}

// healthOutput is a Health with its HTTP status.
type healthOutput struct {
	Status int
	Body   Health
}

func (s *Server) readyz(ctx context.Context, _ *struct{}) (*healthOutput, error) {
	return probeResult(s.node.Readiness(ctx)), nil
}

func probeResult(checks []node.Check) *healthOutput {
	out := &healthOutput{http.StatusOK, healthOf(checks)}
	if out.Body.Status == node.CheckFail {
		out.Status = http.StatusServiceUnavailable
	}
	return out
}

type healthInput struct {
	All bool `query:"all" doc:"add a check named member for each other member that has failing checks or is not alive"`
}

// health responds with 200 even if checks fail, because the request itself has succeeded.
func (s *Server) health(ctx context.Context, in *healthInput) (*output[Health], error) {
	if in.All {
		return &output[Health]{healthOf(s.node.HealthOfAll(ctx))}, nil
	}
	return &output[Health]{healthOf(s.node.Health(ctx))}, nil
}

func healthOf(checks []node.Check) Health {
	h := Health{Checks: list(checks, checkOf)}
	h.Status = Worst(h.Checks)
	return h
}

func checkOf(c node.Check) Check {
	out := Check{Name: c.Name, Status: c.Status, Detail: c.Detail, Lines: c.Lines, Hint: c.Hint}
	if c.Measure != nil {
		m := Measure(*c.Measure)
		out.Measure = &m
	}
	return out
}
